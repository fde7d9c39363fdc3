//go:build long

package kubernetes

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hengedb/henge/internal/subprocess"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// syncInterval is how often the stand-in reads the API server.
const syncInterval = 500 * time.Millisecond

const volumeTemplate = `{
	"metadata": {"name": %[1]q},
	"spec": {
		"capacity": {"storage": "1Ti"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/%[1]s"},
		"claimRef": {"namespace": "default", "name": %[2]q, "uid": %[1]q}
	}
}`

// metadata is the part of an object's metadata that the stand-in reads.
type metadata struct {
	Name, Namespace, UID string
	Labels               map[string]string
	DeletionTimestamp    string
}

// kubelet stands in for the kubelets of all machines, the volume provisioner and the name server.
type kubelet struct {
	*controlPlane
	binaries     map[string]string // by the name of their image; every container has them all
	nameServer   *subprocess.Child
	isolatedName atomic.Value // a new pod with this name cannot reach other pods
	heldPrefixes sync.Map     // new pods whose names begin with one of its keys wait, as for an image
	tasks        sync.WaitGroup

	// Only the goroutine that calls sync uses these.
	provisioned map[string]bool // by the UID of the claim
	records     string          // the name server's hosts file

	mu        sync.Mutex
	pods      []*pod   // in the order of their creation, including those that have ended
	endpoints []string // the ready addresses of the Service henge
}

// startKubelet runs the pods of the control plane until the test ends.
func startKubelet(c *controlPlane, henge, carts string) *kubelet {
	t := c.t
	k := &kubelet{controlPlane: c, binaries: map[string]string{"henge": henge, "carts": carts}, provisioned: make(map[string]bool)}
	hosts := must.Get(filepath.Abs("dns.hosts"))(t)
	must.Do(t, os.WriteFile(hosts, nil, 0o600))
	k.nameServer = startDaemon(t, "dnsmasq", "--keep-in-foreground", "--conf-file=/dev/null", "--pid-file=", "--log-facility=-", "--user=root",
		"--no-resolv", "--no-hosts", "--local=/#/", "--addn-hosts="+hosts, "--listen-address="+gateway)

	// SIGHUP would end the name server before it has installed its handler.
	cluster.Eventually(t, stepTimeout, "the name server has started", func() (bool, string) {
		log := subprocess.LastLines("dnsmasq.log", 10)
		return strings.Contains(log, "started"), log
	})

	k.tasks.Go(func() {
		for ctx := t.Context(); pause(ctx, syncInterval); {
			if err := k.sync(ctx); err != nil && ctx.Err() == nil {
				t.Logf("kubelet: %v; retrying", err)
			}
		}
	})
	t.Cleanup(func() {
		k.tasks.Wait()
		for _, p := range k.pods {
			if t.Failed() && !p.isDeleted.Load() {
				t.Logf("end of the log of %s at %s:\n%s", p.Metadata.Name, p.address, subprocess.LastLines(p.log(), 8))
			}
		}
	})
	return k
}

func (k *kubelet) sync(ctx context.Context) error {
	if err := k.provisionVolumes(ctx); err != nil {
		return err
	}
	if err := k.publishEndpoints(ctx); err != nil {
		return err
	}

	var list struct{ Items []podObject }
	if err := k.call(ctx, http.MethodGet, corePath+"pods", "", &list); err != nil {
		return err
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	for _, object := range list.Items {
		i := slices.IndexFunc(k.pods, func(p *pod) bool { return p.Metadata.UID == object.Metadata.UID })
		switch {
		case i >= 0:
			k.pods[i].isDeleted.Store(object.Metadata.DeletionTimestamp != "")
		case object.Spec.NodeName != "":
			p := newPod(k, object, len(k.pods))
			k.checkOwnMachine(p)
			k.pods = append(k.pods, p)
			k.tasks.Go(func() {
				if err := p.run(ctx); err != nil && ctx.Err() == nil {
					k.t.Errorf("pod %s: %v", p.Metadata.Name, err)
				}
			})
		}
	}
	return nil
}

// checkOwnMachine checks that a new pod does not share its machine with another member of its cluster. The scheduler would
// prefer that; see startControlPlane. The caller holds mu.
func (k *kubelet) checkOwnMachine(p *pod) {
	app := p.Metadata.Labels["app"] // empty for a job
	for _, other := range k.pods {
		isMember := app != "" && other.Metadata.Labels["app"] == app && !other.hasExited.Load()
		if isMember && other.Spec.NodeName == p.Spec.NodeName {
			k.t.Errorf("%s and %s share %s", other.Metadata.Name, p.Metadata.Name, p.Spec.NodeName)
		}
	}
}

// provisionVolumes creates a volume for each new claim.
func (k *kubelet) provisionVolumes(ctx context.Context) error {
	var claims struct{ Items []struct{ Metadata metadata } }
	if err := k.call(ctx, http.MethodGet, corePath+"persistentvolumeclaims", "", &claims); err != nil {
		return err
	}

	for _, claim := range claims.Items {
		uid := claim.Metadata.UID
		if k.provisioned[uid] {
			continue
		}
		if err := k.call(ctx, http.MethodPost, "/api/v1/persistentvolumes", fmt.Sprintf(volumeTemplate, uid, claim.Metadata.Name), nil); err != nil {
			return err
		}
		k.provisioned[uid] = true
	}
	return nil
}

// publishEndpoints gives the name server the ready endpoints of all Services.
func (k *kubelet) publishEndpoints(ctx context.Context) error {
	var list struct {
		Items []struct {
			Metadata  metadata
			Endpoints []struct {
				Addresses  []string
				Hostname   string
				Conditions struct{ Ready bool }
			}
		}
	}
	if err := k.call(ctx, http.MethodGet, "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", "", &list); err != nil {
		return err
	}

	var hosts strings.Builder
	ready := make(map[string]bool)
	for _, slice := range list.Items {
		service := slice.Metadata.Labels["kubernetes.io/service-name"]
		for _, e := range slice.Endpoints {
			if !e.Conditions.Ready {
				continue
			}
			fmt.Fprintf(&hosts, "%s %s.default.svc.cluster.local\n", e.Addresses[0], service)
			if e.Hostname != "" {
				fmt.Fprintf(&hosts, "%s %s.%s.default.svc.cluster.local\n", e.Addresses[0], e.Hostname, service)
			}
			if service == "henge" {
				ready[e.Addresses[0]] = true
			}
		}
	}

	k.mu.Lock()
	k.endpoints = slices.Sorted(maps.Keys(ready))
	k.mu.Unlock()

	records := hosts.String()
	if records == k.records {
		return nil
	}

	if err := os.WriteFile("dns.new", []byte(records), 0o600); err != nil {
		return err
	}
	if err := os.Rename("dns.new", "dns.hosts"); err != nil {
		return err
	}
	k.records = records
	return k.nameServer.Signal(syscall.SIGHUP)
}

// readyEndpoints returns the addresses to which the Service henge sends requests.
func (k *kubelet) readyEndpoints() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.endpoints
}

// pod returns the latest pod with the given name, or nil.
func (k *kubelet) pod(name string) *pod {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, p := range slices.Backward(k.pods) {
		if p.Metadata.Name == name {
			return p
		}
	}
	return nil
}

// podsWithPrefix returns the pods whose names begin with prefix, oldest first, including those that have ended.
func (k *kubelet) podsWithPrefix(prefix string) []*pod {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(k.pods), func(p *pod) bool { return !strings.HasPrefix(p.Metadata.Name, prefix) })
}

func (k *kubelet) isHeld(name string) bool {
	for prefix := range k.heldPrefixes.Range {
		if strings.HasPrefix(name, fmt.Sprint(prefix)) {
			return true
		}
	}
	return false
}

// createPodNetwork makes this namespace the router of the pods. Packets for a deleted pod get no response.
func createPodNetwork(ctx context.Context) error {
	_, err := output(exec.CommandContext(ctx, "sh", "-ec", `
		ip link set lo up
		ip address add $0/32 dev lo
		ip route add blackhole 10.88.0.0/24
		echo 1 > /proc/sys/net/ipv4/ip_forward`, gateway))
	return err
}
