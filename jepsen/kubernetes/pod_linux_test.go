//go:build long

package kubernetes

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hengedb/henge/internal/subprocess"
)

// podObject is the part of a Pod that the stand-in implements.
type podObject struct {
	Metadata metadata
	Spec     struct {
		NodeName, RestartPolicy       string
		TerminationGracePeriodSeconds int
		SecurityContext               struct{ RunAsUser, RunAsGroup, FSGroup int }
		Containers                    [1]struct {
			Image string
			Args  []string
			Env   []struct {
				Name, Value string
				ValueFrom   struct{ FieldRef struct{ FieldPath string } }
			}
			Ports []struct {
				Name          string
				ContainerPort int
			}
			VolumeMounts                 []struct{ Name, MountPath string }
			StartupProbe, ReadinessProbe *probe
		}
		Volumes []volume
	}
}

type probe struct {
	HTTPGet                         struct{ Path, Port, Scheme string }
	PeriodSeconds, FailureThreshold int
}

type volume struct {
	Name                  string
	Ephemeral             *struct{}
	PersistentVolumeClaim struct{ ClaimName string }
	Secret                struct {
		SecretName  string
		DefaultMode os.FileMode
	}
}

// pod is a scheduled pod with one container.
type pod struct {
	podObject
	kubelet   *kubelet
	sandbox   string // the name of its network namespace, link and root directory
	address   string
	isDeleted atomic.Bool
	isReady   atomic.Bool
	hasExited atomic.Bool
}

func newPod(k *kubelet, object podObject, number int) *pod {
	return &pod{podObject: object, kubelet: k, sandbox: fmt.Sprint("pod", number), address: fmt.Sprint("10.88.0.", 10+number)}
}

func (p *pod) log() string { return p.sandbox + ".log" }

// run runs the pod's container, and removes the pod once it has been deleted.
func (p *pod) run(ctx context.Context) error {
	for p.kubelet.isHeld(p.Metadata.Name) {
		if !pause(ctx, syncInterval) {
			return nil
		}
	}

	if err := p.connect(ctx); err != nil {
		return err
	}
	if err := p.createRoot(ctx); err != nil {
		return err
	}

	program, _, _ := strings.Cut(p.Spec.Containers[0].Image, ":")
	cmd := p.command(ctx, program, p.Spec.Containers[0].Args...)
	container, err := subprocess.Start(subprocess.Options{Path: cmd.Path, Args: cmd.Args[1:], Environ: cmd.Env, Log: p.log()})
	if err != nil {
		return err
	}
	err = p.supervise(ctx, container)
	if err := errors.Join(err, container.Kill()); err != nil {
		return err
	}

	phase := "Succeeded"
	if container.Err() != nil {
		phase = "Failed"
		p.kubelet.t.Errorf("the container of %s %v:\n%s", p.Metadata.Name, container.Err(), subprocess.LastLines(p.log(), 8))
	}
	p.hasExited.Store(true)
	if err := p.report(ctx, phase); err != nil {
		return err
	}

	for !p.isDeleted.Load() {
		if !pause(ctx, syncInterval) {
			return nil
		}
	}
	if _, err := output(exec.CommandContext(ctx, "ip", "link", "delete", p.sandbox)); err != nil {
		return err
	}
	return p.kubelet.call(ctx, http.MethodDelete, corePath+"pods/"+p.Metadata.Name+"?gracePeriodSeconds=0", "", nil)
}

// supervise runs the probes until the container exits or the pod is deleted, and then stops the container.
func (p *pod) supervise(ctx context.Context, container *subprocess.Child) error {
	if err := p.report(ctx, "Running"); err != nil {
		return err
	}

	spec := p.Spec.Containers[0]
	readiness := cmp.Or(spec.ReadinessProbe, &probe{PeriodSeconds: 1})
	hasStarted := spec.StartupProbe == nil
	for failures := 0; !p.isDeleted.Load(); {
		switch {
		case !pause(ctx, time.Duration(readiness.PeriodSeconds)*time.Second):
			return ctx.Err()
		case container.Exited() && p.Spec.RestartPolicy == "Never":
			return nil
		case container.Exited():
			return fmt.Errorf("the container has exited by itself:\n%s", subprocess.LastLines(p.log(), 8))
		case spec.ReadinessProbe == nil:
			continue
		}

		hasStarted = hasStarted || p.probe(ctx, spec.StartupProbe) == nil
		failures++
		if hasStarted && p.probe(ctx, readiness) == nil {
			failures = 0
		}

		wasReady := p.isReady.Load()
		p.isReady.Store(failures == 0 || wasReady && failures < readiness.FailureThreshold)
		if p.isReady.Load() != wasReady {
			if err := p.report(ctx, "Running"); err != nil {
				return err
			}
		}
	}
	return p.terminate(ctx, container)
}

// terminate sends SIGTERM, and waits for the grace period.
func (p *pod) terminate(ctx context.Context, container *subprocess.Child) error {
	// With this flag, a node keeps serving to outlast the removal of its endpoint, which can take longer on a busy machine.
	hasDelay := slices.ContainsFunc(p.Spec.Containers[0].Args, func(arg string) bool { return strings.Contains(arg, "-wait-on-shutdown") })
	for hasDelay && slices.Contains(p.kubelet.readyEndpoints(), p.address) {
		if !pause(ctx, syncInterval) {
			return ctx.Err()
		}
	}

	p.isReady.Store(false)
	if err := container.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-container.Done():
	case <-time.After(time.Duration(p.Spec.TerminationGracePeriodSeconds) * time.Second):
	case <-ctx.Done():
	}
	return ctx.Err()
}

// probe sends an HTTP probe. Like the kubelet, it does not verify the certificate.
func (p *pod) probe(ctx context.Context, spec *probe) error {
	client := &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	for _, port := range p.Spec.Containers[0].Ports {
		if port.Name == spec.HTTPGet.Port {
			url := fmt.Sprintf("%s://%s:%d%s", strings.ToLower(spec.HTTPGet.Scheme), p.address, port.ContainerPort, spec.HTTPGet.Path)
			_, err := send(ctx, client, http.MethodGet, url, "", http.Header{})
			return err
		}
	}
	return fmt.Errorf("the container has no port %q", spec.HTTPGet.Port)
}

// report updates the pod's status.
func (p *pod) report(ctx context.Context, phase string) error {
	ready := "False"
	if p.isReady.Load() {
		ready = "True"
	}
	status := fmt.Sprintf(`{"status": {"phase": %q, "podIP": %[2]q, "podIPs": [{"ip": %[2]q}], "conditions": [{"type": "Ready", "status": %q, "lastTransitionTime": %q}]}}`,
		phase, p.address, ready, time.Now().UTC().Format(time.RFC3339))
	return p.kubelet.call(ctx, http.MethodPatch, corePath+"pods/"+p.Metadata.Name+"/status", status, nil)
}

// connect creates the pod's network namespace, and routes its address.
func (p *pod) connect(ctx context.Context) error {
	_, err := output(exec.CommandContext(ctx, "sh", "-ec", `
		ip netns add $0
		ip link add $0 up type veth peer name eth0 netns $0
		ip address add $2/32 dev $0
		ip -n $0 link set lo up
		ip -n $0 link set eth0 up
		ip -n $0 address add $1/32 dev eth0
		ip -n $0 route add default via $2 dev eth0 onlink
		ip route add $1/32 dev $0`, p.sandbox, p.address, gateway))
	if err != nil {
		return err
	}
	return p.setIsolated(p.kubelet.isolatedName.Load() == p.Metadata.Name)
}

// setIsolated drops or forwards the pod's packets to other pods. Probes, clients and the name server still reach it.
func (p *pod) setIsolated(isIsolated bool) error {
	forwarding := "1"
	if isIsolated {
		forwarding = "0"
	}
	return os.WriteFile("/proc/sys/net/ipv4/conf/"+p.sandbox+"/forwarding", []byte(forwarding), 0)
}

// createRoot builds the container's root directory, in which its user can write only to the volumes.
func (p *pod) createRoot(ctx context.Context) error {
	_, err := output(exec.CommandContext(ctx, "sh", "-ec", `
		mkdir -p $0/etc $0/proc
		touch $0/henge $0/carts
		mount --bind "$1" $0/henge
		mount --bind "$5" $0/carts
		mount -t proc proc $0/proc
		printf '127.0.0.1 localhost\n%s %s\n' $2 $3 > $0/etc/hosts
		printf 'nameserver %s\nsearch default.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n' $4 > $0/etc/resolv.conf`,
		p.sandbox, p.kubelet.binaries["henge"], p.address, p.Metadata.Name, gateway, p.kubelet.binaries["carts"]))

	for _, mount := range p.Spec.Containers[0].VolumeMounts {
		i := slices.IndexFunc(p.Spec.Volumes, func(v volume) bool { return v.Name == mount.Name }) // the API server has checked the name
		err = errors.Join(err, p.mount(ctx, p.Spec.Volumes[i], filepath.Join(p.sandbox, mount.MountPath)))
	}
	return err
}

// mount provides a secret or a claim at the target, to the pod's fsGroup.
func (p *pod) mount(ctx context.Context, v volume, target string) error {
	if err := os.MkdirAll(target, 0o755); err != nil {
		return err
	}
	group := p.Spec.SecurityContext.FSGroup

	if v.Secret.SecretName != "" {
		var secret struct{ Data map[string][]byte }
		err := p.kubelet.call(ctx, http.MethodGet, corePath+"secrets/"+v.Secret.SecretName, "", &secret)
		for name, data := range secret.Data {
			file := filepath.Join(target, name)
			err = errors.Join(err, os.WriteFile(file, data, v.Secret.DefaultMode), os.Chown(file, 0, group))
		}
		return err
	}

	claimName := v.PersistentVolumeClaim.ClaimName
	if v.Ephemeral != nil {
		claimName = p.Metadata.Name + "-" + v.Name
	}
	var claim struct{ Metadata metadata }
	if err := p.kubelet.call(ctx, http.MethodGet, corePath+"persistentvolumeclaims/"+claimName, "", &claim); err != nil {
		return err
	}
	dir := filepath.Join("volumes", claim.Metadata.UID)
	return errors.Join(os.MkdirAll(dir, 0o770), os.Chmod(dir, 0o770), os.Chown(dir, 0, group), syscall.Mount(dir, target, "", syscall.MS_BIND, ""))
}

// command returns a command that runs a program in the container, with the container's environment.
func (p *pod) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	fields := map[string]string{"metadata.name": p.Metadata.Name, "metadata.namespace": p.Metadata.Namespace, "status.podIP": p.address}
	for name, value := range p.Metadata.Labels {
		fields["metadata.labels['"+name+"']"] = value
	}

	environ := []string{"PATH=" + os.Getenv("PATH")}
	var references []string
	for _, v := range p.Spec.Containers[0].Env {
		value := cmp.Or(v.Value, fields[v.ValueFrom.FieldRef.FieldPath])
		environ = append(environ, v.Name+"="+value)
		references = append(references, "$("+v.Name+")", value)
	}

	user := p.Spec.SecurityContext
	script := fmt.Sprintf(`hostname %s; exec chroot --userspec=%d:%d %s /%s "$@"`, p.Metadata.Name, user.RunAsUser, user.RunAsGroup, p.sandbox, program)
	cmd := exec.CommandContext(ctx, "nsenter", "--net=/run/netns/"+p.sandbox, "unshare", "--uts", "sh", "-ec", script, "sh")
	cmd.Env = environ
	for _, arg := range args {
		cmd.Args = append(cmd.Args, strings.NewReplacer(references...).Replace(arg))
	}
	return cmd
}
