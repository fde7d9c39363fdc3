//go:build long

package kubernetes

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/subprocess"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

const (
	cartsPage = "docs/embedded-service.md"

	// keysPerCheck is how many new keys of each kind a pod must accept after a failure. Two pods then cover nearly all of
	// the 256 partitions.
	keysPerCheck = 400
)

// As a StatefulSet, the example fails no request in a rollout, a drain or a change of its size, and keeps every key
// available while a machine is off.
func TestKubelets_StatefulSet(t *testing.T) {
	withCarts(t, "statefulset/carts", func(d *cartsDrill) {
		d.step("rollout", d.rollOut)
		d.step("machine failure", d.restartMachine)
		d.step("second rollout", d.rollOut)
		d.step("drain", func() {
			machine := d.servingPods()[0].Spec.NodeName
			d.kubectl("drain", machine)
			d.kubectl("uncordon", machine) // the pod's volume is on that machine
			d.awaitSize(3)
		})
		d.step("3 to 4 to 3", d.scale)
	})
}

// As a Deployment, the example fails no request in a rollout, a drain or a change of its size. If a machine is lost during
// a rollout, every key stays available, and the rollout finishes by itself once there is a new machine.
func TestKubelets_Deployment(t *testing.T) {
	withCarts(t, "deployment/carts", func(d *cartsDrill) {
		d.step("rollout", d.rollOut)
		d.step("drain", func() {
			machine := d.servingPods()[0].Spec.NodeName
			d.shell("MACHINE=" + machine + "\n" + pageCommands(t, cartsPage, "kubectl drain"))
			d.kubectl("uncordon", machine)
			d.awaitSize(3)
		})
		d.step("3 to 4 to 3", d.scale)
		d.step("machine failure during a rollout", d.loseMachineInRollout)
	})
}

// With the image and the manifest of a release, the server exports a CSV file, and kubectl drain needs no flag.
func TestKubelets_Server(t *testing.T) {
	const build = `
		git init --quiet
		git add --all
		git -c user.name=drill -c user.email=drill@example.com commit --quiet --no-gpg-sign --message drill
		.ci/release snapshot linux/amd64
		cp dist/henge_*_docker_amd64.tar.gz image.tar
		mkdir "$GOBIN"
		tar -C "$GOBIN" -xf dist/henge_*_linux_amd64.tar.gz henge`

	withRealCluster(t, build, func(c *realCluster) {
		runPage := func(text string) string {
			return c.shell(strings.ReplaceAll(pageCommands(t, "docs/deploy.md", text), "henge_VERSION_", "dist/henge_*_"))
		}

		c.step("install", func() { runPage("kubectl rollout status") })
		c.step("export", func() {
			c.kubectl("exec", "henge-0", "--", "henge", "put", "row", `{"n": 1}`)
			if table := c.kubectl("exec", "henge-0", "--", "henge", "export", "--format", "csv"); !strings.Contains(table, "row,1") {
				t.Errorf("the export lacks the row:\n%s", table)
			}
		})
		c.step("drain", func() {
			machine := c.servingPods()[0].Spec.NodeName
			c.kubectl("drain", machine)
			c.kubectl("uncordon", machine)
			c.kubectl("rollout", "status", "statefulset/henge")
		})
		c.step("restore", func() {
			c.kubectl("create", "job", "backup", "--from=cronjob/henge-backup")
			c.kubectl("wait", "job/backup", "--for=condition=complete", "--timeout="+stepTimeout.String())
			c.kubectl("exec", "henge-0", "--", "henge", "bucket", "drop", "default", "--yes")

			log := runPage("kubernetes-restore.yaml")
			if value := c.kubectl("exec", "henge-0", "--", "henge", "get", "row"); !strings.Contains(value, `"n"`) {
				t.Errorf("the restored row is %q, after this log:\n%s", value, log)
			}
		})
	})
}

// cartsDrill is a deployment of docs/examples/carts, and a client that never retries.
type cartsDrill struct {
	*realCluster
	workload string // the argument of kubectl rollout
	http     *http.Client
	token    string
	services frontend

	// While isOutage is set, the Services may still list a dead pod, so requests through them may fail.
	isOutage atomic.Bool
	dials    atomic.Int32

	mu       sync.Mutex
	keys     int      // the number of keys that the client has tried to write
	written  []record // the acknowledged writes
	failures int      // during outages
}

// frontend has the addresses of the service and of Henge's HTTP API, either of one pod or of all.
type frontend struct{ carts, api string }

func (p realPod) frontend() frontend {
	return frontend{"http://" + p.Status.PodIP + ":8080", "https://" + p.Status.PodIP + ":7420"}
}

// record is a cart, or a key in a linearizable bucket. Its value contains its name.
type record struct {
	name           string
	isLinearizable bool
}

// withCarts installs the example by the commands of its page, and calls f under a steady load. It then reads every
// acknowledged write.
func withCarts(t *testing.T, workload string, f func(d *cartsDrill)) {
	// Buildah has Docker's flags, and needs no daemon.
	var build string
	if os.Getenv(cloneVariable) == "" {
		build = `docker() { buildah --root "$GOBIN.images" --runroot "$GOBIN.run" --storage-driver vfs "$@"; }` + "\n" +
			pageCommands(t, "../../"+cartsPage, "docker build") +
			"docker push carts:1 docker-archive:image.tar:carts:1"
	}

	withRealCluster(t, build, func(c *realCluster) {
		d := &cartsDrill{realCluster: c, workload: workload}
		d.step("install", d.install)

		ctx, cancel := context.WithCancel(t.Context())
		var load sync.WaitGroup
		defer load.Wait()
		defer cancel()
		load.Go(func() { d.runLoad(ctx) })

		f(d)
		cancel()
		load.Wait()

		d.checkWritten(d.services)
		t.Logf("read all %d acknowledged writes; %d failed while a Service listed a dead pod", len(d.written), d.failures)
	})
}

func (d *cartsDrill) install() {
	d.shell(pageCommands(d.t, cartsPage, "henge secret new"))
	d.shell(pageCommands(d.t, cartsPage, "kubectl rollout status "+d.workload))
	d.awaitSize(3)

	d.withTunnel(func() {
		// The format level rises shortly after the start.
		await(d.t, "a linearizable bucket exists", func() error {
			_, err := runScript(d.t.Context(), ".", hengeThroughTunnel+"bucket create orders --linearizable")
			return err
		})
		d.shell(hengeThroughTunnel + "settings set timeout_ms=20000") // for a busy machine
		d.token = strings.TrimSpace(d.shell(hengeThroughTunnel + "token create drill --bucket orders --can read,write"))
	})

	// Each request has a new connection, so that the Service chooses a pod for it.
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(d.shell("henge ca --secret-file secret")))
	d.http = &http.Client{Timeout: time.Minute, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       d.dialFromNewPort,
		TLSClientConfig:   &tls.Config{RootCAs: roots, ServerName: "localhost"},
	}}

	// The carts are not linearizable, so the client also needs a Service for the nodes' own API.
	d.kubectl("expose", "service/carts", "--name=carts-api", "--port=7420", "--target-port=7420")
	addressOf := func(service string) string { return d.kubectl("get", service, "--output=jsonpath={.spec.clusterIP}") }
	d.services = frontend{"http://" + addressOf("service/carts"), "https://" + addressOf("service/carts-api") + ":7420"}
	await(d.t, "the Services have endpoints", func() error { return d.writePair(d.services) })
}

// dialFromNewPort uses each source port once. A connection whose pod has died leaves a NAT entry for minutes, which would
// send a later connection from the same port to that pod's address.
func (d *cartsDrill) dialFromNewPort(ctx context.Context, network, address string) (net.Conn, error) {
	const firstPort, ports = 12_000, 20_000 // above those of the control plane, and below the ephemeral ones
	dialer := net.Dialer{
		Timeout:   5 * time.Second, // so that a dead pod does not hold up the load for long
		LocalAddr: &net.TCPAddr{Port: firstPort + int(d.dials.Add(1))%ports},
	}
	return dialer.DialContext(ctx, network, address)
}

const hengeThroughTunnel = "HENGE_PINNED=true HENGE_URL=https://127.0.0.1:7420 HENGE_SECRET_FILE=secret henge "

// withTunnel calls f while the page's kubectl port-forward runs.
func (d *cartsDrill) withTunnel(f func()) {
	command := pageCommands(d.t, cartsPage, "kubectl port-forward")
	if strings.HasPrefix(d.workload, "deployment/") {
		command = strings.Replace(command, "carts-0", d.workload, 1)
	}

	must.Do(d.t, os.RemoveAll("tunnel.log"))
	tunnel := must.Get(subprocess.Start(subprocess.Options{Path: "bash", Args: []string{"-c", "exec " + command}, Log: "tunnel.log"}))(d.t)
	defer func() { must.Do(d.t, tunnel.Kill()) }()
	await(d.t, "the tunnel is open", func() error {
		if log := subprocess.LastLines("tunnel.log", 5); !strings.Contains(log, "Forwarding from") {
			return errors.New(log)
		}
		return nil
	})
	f()
}

// memberNames returns the sorted names of the cluster's members.
func (d *cartsDrill) memberNames() (names []string) {
	var view struct{ Nodes []request.NodeView }
	d.withTunnel(func() {
		must.Do(d.t, json.Unmarshal([]byte(d.shell(hengeThroughTunnel+"status --output json")), &view))
	})
	i := slices.IndexFunc(view.Nodes, func(n request.NodeView) bool { return n.Status != nil })
	for _, m := range view.Nodes[i].Status.Members {
		names = append(names, m.Name)
	}
	slices.Sort(names)
	return names
}

// awaitSize waits until the workload is up to date and has the given number of pods, which are the only members. Pods on
// the given machines are ignored, because Kubernetes never removes those of a machine that stays off.
func (d *cartsDrill) awaitSize(size int, lostMachines ...string) {
	d.t.Helper()
	d.kubectl("rollout", "status", d.workload)
	await(d.t, fmt.Sprintf("there are %d pods", size), func() error {
		pods := slices.DeleteFunc(d.pods(), func(p realPod) bool { return slices.Contains(lostMachines, p.Spec.NodeName) })
		if serving := d.servingPods(); len(pods) != size || len(serving) != size {
			return fmt.Errorf("%d of %d pods serve", len(serving), len(pods))
		}
		return nil
	})

	var pods []string
	for _, p := range d.servingPods() {
		pods = append(pods, p.Metadata.Name)
	}
	if members := d.memberNames(); !slices.Equal(members, pods) {
		d.t.Fatalf("the members are %v, want the pods %v", members, pods)
	}
}

// rollOut replaces every pod. None may have needed a second start.
func (d *cartsDrill) rollOut() {
	old := d.pods()
	d.kubectl("rollout", "restart", d.workload)
	d.awaitSize(3)

	for _, p := range d.pods() {
		if isAmong(p, old) || p.Status.ContainerStatuses[0].RestartCount > 0 {
			d.t.Errorf("%s has not been replaced, or has been restarted: %+v", p.Metadata.Name, p.Status)
		}
	}
}

func isAmong(p realPod, pods []realPod) bool {
	return slices.ContainsFunc(pods, func(other realPod) bool { return other.Metadata.UID == p.Metadata.UID })
}

// scale adds a pod, and removes it by the page's commands.
func (d *cartsDrill) scale() {
	d.kubectl("scale", d.workload, "--replicas=4")
	d.awaitSize(4)

	d.withTunnel(func() { d.shell(pageCommands(d.t, cartsPage, "kubectl scale "+d.workload)) })
	d.awaitSize(3)
}

// restartMachine switches the machine of a pod off, and on again once Kubernetes has noticed.
func (d *cartsDrill) restartMachine() {
	machine := d.servingPods()[1].Spec.NodeName
	d.switchOff(machine)
	d.switchMachine(machine, "on")
	d.awaitSize(3)
}

// loseMachineInRollout switches the machine of the first new pod off for good, as soon as that pod is ready.
func (d *cartsDrill) loseMachineInRollout() {
	d.withTunnel(func() { d.shell(hengeThroughTunnel + "settings set silent_ms=60000") }) // instead of five minutes

	// Make the scheduler prefer a machine that already has a pod, so that only the anti-affinity keeps the pods apart.
	old := d.pods()
	for _, machine := range machineNames {
		if !slices.ContainsFunc(old, func(p realPod) bool { return p.Spec.NodeName == machine }) {
			d.kubectl("taint", "node", machine, "spare:PreferNoSchedule")
		}
	}

	// An old pod needs only seconds to leave, so poll more often than await does.
	d.kubectl("rollout", "restart", d.workload)
	ctx, cancel := context.WithTimeout(d.t.Context(), stepTimeout)
	defer cancel()
	var fresh []realPod
	for len(fresh) == 0 {
		if !pause(ctx, 50*time.Millisecond) {
			d.t.Fatal("no new pod has become ready")
		}
		fresh = slices.DeleteFunc(d.servingPods(), func(p realPod) bool { return isAmong(p, old) })
	}

	machine := fresh[0].Spec.NodeName
	d.switchOff(machine)
	members := d.memberNames()
	for _, p := range old {
		if !slices.Contains(members, p.Metadata.Name) {
			d.t.Fatalf("the failure came too late to interrupt the leave of %s", p.Metadata.Name)
		}
	}

	d.switchMachine("m5", "on")
	d.awaitSize(3, machine)
	if slices.ContainsFunc(d.servingPods(), func(p realPod) bool { return isAmong(p, old) }) {
		d.t.Error("the rollout has not replaced every pod")
	}
}

// switchOff switches a machine off, checks that every key is available through the pods on the others, and waits until the
// Services no longer list its pod.
func (d *cartsDrill) switchOff(machine string) {
	isOnMachine := func(p realPod) bool { return p.Spec.NodeName == machine }
	d.isOutage.Store(true)
	d.routeServicesAround(machine)
	d.switchMachine(machine, "off")

	survivors := slices.DeleteFunc(d.servingPods(), isOnMachine)
	if len(survivors) < 2 {
		d.t.Errorf("the failure of %s has left %d serving pods", machine, len(survivors))
	}
	for _, p := range survivors {
		for range keysPerCheck {
			if err := d.writePair(p.frontend()); err != nil {
				d.t.Fatalf("a key is unavailable through %s after the failure of %s: %v", p.Metadata.Name, machine, err)
			}
		}
		d.checkWritten(p.frontend())
	}

	// The kube-proxy follows the endpoints with a delay, which shows only in its rules.
	await(d.t, "the Services have dropped the dead pod", func() error {
		rules := d.shell(`for m in m1 m2; do [ $m = ` + machine + ` ] || ip netns exec $m iptables-save -t nat; done`)
		if strings.Contains(rules, "--to-destination 10.244."+strings.TrimPrefix(machine, "m")+".") {
			return errors.New("kube-proxy still has a rule for it")
		}
		return nil
	})
	d.isOutage.Store(false)
}

// runLoad writes new keys through the Services until ctx is done, or a write fails outside an outage.
func (d *cartsDrill) runLoad(ctx context.Context) {
	for pause(ctx, 200*time.Millisecond) {
		wasOutage := d.isOutage.Load()
		err := d.writePair(d.services)
		if err == nil {
			continue
		}
		if !wasOutage && !d.isOutage.Load() {
			d.t.Errorf("a write failed: %v", err)
			return
		}

		d.mu.Lock()
		d.failures++
		d.mu.Unlock()
	}
}

// writePair writes a new cart and a new linearizable key.
func (d *cartsDrill) writePair(to frontend) error {
	d.mu.Lock()
	d.keys++
	name := fmt.Sprint("key-", d.keys)
	d.mu.Unlock()

	for _, r := range []record{{name, false}, {name, true}} {
		url := to.urlOf(r)
		if !r.isLinearizable {
			url += "/line?quantity=1&item=" + name
		}
		if _, err := d.send(http.MethodPut, url, `"`+name+`"`); err != nil {
			return err
		}

		d.mu.Lock()
		d.written = append(d.written, r)
		d.mu.Unlock()
	}
	return nil
}

// checkWritten reads all acknowledged writes.
func (d *cartsDrill) checkWritten(from frontend) {
	d.mu.Lock()
	written := slices.Clone(d.written)
	d.mu.Unlock()

	for _, r := range written {
		if value, err := d.send(http.MethodGet, from.urlOf(r), ""); err != nil || !strings.Contains(value, `"`+r.name+`"`) {
			d.t.Fatalf("%s is %q: %v", from.urlOf(r), value, err)
		}
	}
}

func (f frontend) urlOf(r record) string {
	if r.isLinearizable {
		return f.api + "/v1/buckets/orders/keys/" + r.name
	}
	return f.carts + "/carts/" + r.name
}

func (d *cartsDrill) send(method, url, body string) (string, error) {
	return send(d.t.Context(), d.http, method, url, body, http.Header{"Authorization": {"Bearer " + d.token}})
}
