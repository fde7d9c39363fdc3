//go:build long

package kubernetes

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring/secret"
)

// workDirVariable is set in the copy of the test that runs inside the namespaces.
const workDirVariable = "HENGE_KUBERNETES_DIR"

func TestMain(m *testing.M) { os.Exit(cluster.Main(m)) }

// The manifests survive the ordinary actions of Kubernetes and its users. No put through the Service fails, although the
// client never retries, and no acknowledged put is lost.
func TestManifest_Lifecycle(t *testing.T) {
	must.SkipUnlessLong(t)
	dir := os.Getenv(workDirVariable)
	if dir == "" {
		runInNamespaces(t)
		return
	}

	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // any result means that the outer test has died
		os.Exit(1)
	}()
	t.Chdir(dir)
	syscall.Umask(0o022)
	must.Do(t, syscall.Mount("proc", "/proc", "proc", 0, ""))
	must.Do(t, syscall.Mount("tmpfs", "/run", "tmpfs", 0, "")) // for the names of network namespaces
	must.Do(t, createPodNetwork(t.Context()))
	d := &drill{kubelet: startKubelet(startControlPlane(t), os.Getenv("HENGE_BINARY"), filepath.Join(dir, "carts"))}

	for _, step := range []struct {
		name string
		run  func()
	}{
		{"install", d.install},
		{"eviction", d.evictCartsPod},
		{"rolling update", d.rollOut},
		{"late successor", d.startLateSuccessor},
		{"lost volume", d.loseVolume},
		{"3 to 5 to 3", d.scale},
		{"restore", d.restore},
	} {
		began := time.Now()
		step.run()
		if t.Failed() {
			t.Fatalf("%s: failed", step.name)
		}
		t.Logf("%s: passed in %v", step.name, time.Since(began).Round(time.Second))
	}
}

// runInNamespaces runs the test again, as the first process of new namespaces.
func runInNamespaces(t *testing.T) {
	for _, program := range []string{"ip", "nsenter", "dnsmasq", "etcd", "kubectl", "kube-apiserver", "kube-controller-manager", "kube-scheduler"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("skipped: the Kubernetes drill needs %s on the PATH", program)
		}
	}
	if _, err := output(exec.CommandContext(t.Context(), "unshare", "--net", "--mount", "--pid", "--fork", "true")); err != nil {
		t.Skipf("skipped: the Kubernetes drill needs root and namespaces: %v", err)
	}

	t.Setenv("CGO_ENABLED", "0") // a container has no C library
	binary := os.Getenv("HENGE_BINARY")
	if binary == "" {
		binary = cluster.Built(t)
	}
	dir := t.TempDir()
	must.Get(output(exec.CommandContext(t.Context(), "go", "build", "-o", dir, "../../docs/examples/carts")))(t)
	manual := must.Get(filepath.Abs(cmp.Or(os.Getenv("HENGE_MANUAL"), "../../docs")))(t)

	cmd := exec.CommandContext(t.Context(), must.Get(os.Executable())(t), "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), workDirVariable+"="+dir, "HENGE_BINARY="+binary, "HENGE_MANUAL="+manual)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNET, Unshareflags: syscall.CLONE_NEWNS}
	cmd.Stdout = t.Output()
	cmd.Stderr = cmd.Stdout

	// The copy exits at the end of its input, which comes when this process dies.
	must.Get(cmd.StdinPipe())(t)
	must.Do(t, cmd.Run())
}

// drill is a deployment of the manifest, and a client of its Service.
type drill struct {
	*kubelet
	service  *http.Client
	token    string
	stopLoad func()
	written  []string // the paths of the acknowledged puts; the load owns it until stopLoad returns

	evictedAt time.Time // see evictCartsPod
}

func manifestPath(name string) string {
	return filepath.Join(os.Getenv("HENGE_MANUAL"), "deploy", name)
}

// install deploys the manifest, and starts the load.
func (d *drill) install() {
	d.kubectl("create", "secret", "generic", "henge", "--from-literal=secret="+secret.New())
	d.kubectl("apply", "--validate=strict", "--filename", manifestPath("kubernetes.yaml"))
	d.installCarts()
	d.scheduleStatefulSet()
	d.awaitCluster(3)

	// The format level rises shortly after the start.
	await(d.t, "a linearizable bucket exists", func() error {
		_, err := d.tryHenge(d.pod("henge-0"), "bucket", "create", "linearizable", "--linearizable")
		return err
	})
	d.henge("bucket", "create", "ordinary")
	d.henge("settings", "set", "timeout_ms=20000") // for a busy machine
	d.token = strings.TrimSpace(d.henge("token", "create", "drill", "--bucket", "*", "--can", "read,write"))
	d.service = newTLSClient([]byte(d.henge("ca")), "henge")

	// A CSV export needs a temporary file.
	d.henge("put", "row", `{"n": 1}`)
	d.henge("export", "--format", "csv")
	d.startLoad()
}

// rollOut performs one rolling update, which must halt twice: it begins while henge-0 is down, and the first new pod
// cannot reach other pods.
func (d *drill) rollOut() {
	d.heldPrefixes.Store("henge-0", true)
	d.kubectl("delete", "pod/henge-0")
	d.kubectl("wait", "pod/henge-0", "--for=create", "--timeout="+stepTimeout.String())
	d.isolatedName.Store("henge-2")
	first := d.pod("henge-2")
	d.kubectl("rollout", "restart", "statefulset/henge")

	d.checkWaitsForDownPod(first)
	old := []*pod{d.pod("henge-0"), d.pod("henge-1"), first}
	d.heldPrefixes.Delete("henge-0")
	d.checkStopsAtIsolatedPod(old)

	d.awaitCluster(3)
	if d.pod("henge-0") == old[0] {
		d.t.Error("the rollout did not replace henge-0")
	}
}

// checkWaitsForDownPod checks that a pod keeps running after the controller has deleted it.
func (d *drill) checkWaitsForDownPod(p *pod) {
	cluster.Eventually(d.t, stepTimeout, "the deleted pod has received SIGTERM", func() (bool, string) {
		return p.isDeleted.Load() && !p.isReady.Load(), ""
	})
	pause(d.t.Context(), 8*time.Second) // longer than an ordinary shutdown
	if p.hasExited.Load() {
		d.t.Fatal("the rollout has stopped a second pod")
	}
}

// checkStopsAtIsolatedPod checks that the rollout replaces only the last of the old pods, and then repairs the network.
func (d *drill) checkStopsAtIsolatedPod(old []*pod) {
	t := d.t

	// Once the node has given up waiting for its peers, allow several more probes.
	readyz := &probe{}
	readyz.HTTPGet.Scheme, readyz.HTTPGet.Port, readyz.HTTPGet.Path = "https", "https", "/readyz"
	await(t, "the isolated pod serves alone", func() error {
		if d.pod("henge-2") == old[2] {
			return errors.New("henge-2 has not been replaced")
		}
		return d.pod("henge-2").probe(t.Context(), readyz)
	})
	pause(t.Context(), 8*time.Second)

	if d.pod("henge-2").isReady.Load() || old[0].isDeleted.Load() || old[1].isDeleted.Load() {
		t.Fatal("the rollout continues past a pod that reaches no peer")
	}
	if allowed := d.kubectl("get", "poddisruptionbudget/henge", "--output=jsonpath={.status.disruptionsAllowed}"); allowed != "0" {
		t.Errorf("the disruption budget allows %s evictions", allowed)
	}

	d.isolatedName.Store("")
	must.Do(t, d.pod("henge-2").setIsolated(false))
}

// loseVolume replaces the first seed by a pod with an empty volume, which must be rebuilt without any command.
func (d *drill) loseVolume() {
	d.henge("settings", "set", "silent_ms=10000") // instead of five minutes
	before := d.statusOf(d.pod("henge-0"))

	d.kubectl("delete", "persistentvolumeclaim/data-henge-0", "--wait=false")
	d.kubectl("delete", "pod/henge-0")
	if after := d.awaitCluster(3); after.Cluster != before.Cluster || after.Node == before.Node {
		d.t.Errorf("henge-0 was node %s of cluster %s, and is node %s of cluster %s", before.Node, before.Cluster, after.Node, after.Cluster)
	}
	d.henge("settings", "set", "silent_ms=0")
}

// scale follows the comment at the top of the manifest.
func (d *drill) scale() {
	d.kubectl("scale", "statefulset/henge", "--replicas=5")
	zones := make(map[string]int)
	for _, m := range d.awaitCluster(5).Members {
		zones[m.Zone]++
	}
	if len(zones) != 3 || zones[""] > 0 {
		d.t.Errorf("members by zone: %v; want them in all three zones", zones)
	}

	d.henge("leave", "henge-3", "henge-4")
	d.kubectl("scale", "statefulset/henge", "--replicas=3")
	d.awaitCluster(3)

	d.stopLoad()
	d.checkWritten()
}

// restore runs the backup job, loses all volumes of the nodes, and runs the restore job.
func (d *drill) restore() {
	d.kubectl("create", "job", "backup", "--from=cronjob/henge-backup")
	d.kubectl("wait", "job/backup", "--for=condition=complete", "--timeout="+stepTimeout.String())
	if status := d.henge("status"); !strings.Contains(status, "last backup: ") {
		d.t.Errorf("the cluster has not recorded the backup:\n%s", status)
	}

	before := d.statusOf(d.pod("henge-0"))
	d.kubectl("delete", "statefulset/henge", "--cascade=foreground")
	d.kubectl("delete", "persistentvolumeclaims", "--selector=app=henge")
	d.kubectl("apply", "--filename", manifestPath("kubernetes.yaml"))
	if after := d.awaitCluster(3); after.Cluster == before.Cluster {
		d.t.Fatal("the cluster has survived the loss of its volumes")
	}

	d.kubectl("create", "--validate=strict", "--filename", manifestPath("kubernetes-restore.yaml"))
	d.kubectl("wait", "job/henge-restore", "--for=condition=complete", "--timeout="+stepTimeout.String())
	d.henge("settings", "set", "timeout_ms=20000")
	d.checkWritten()
}

// awaitCluster waits until the StatefulSet is up to date, and its pods are the only members. It returns the status of
// henge-0.
func (d *drill) awaitCluster(size int) request.Status {
	d.t.Helper()
	await(d.t, fmt.Sprintf("the StatefulSet has %d ready pods", size), func() error {
		var set struct {
			Metadata struct{ Generation int }
			Status   struct{ ObservedGeneration, Replicas, ReadyReplicas, UpdatedReplicas int }
		}
		if err := d.call(d.t.Context(), http.MethodGet, "/apis/apps/v1/namespaces/default/statefulsets/henge", "", &set); err != nil {
			return err
		}

		s := set.Status
		counts := []int{s.Replicas, s.ReadyReplicas, s.UpdatedReplicas, len(d.readyEndpoints())}
		if s.ObservedGeneration != set.Metadata.Generation || slices.Min(counts) != size || slices.Max(counts) != size {
			return fmt.Errorf("%+v, with the endpoints %v", s, d.readyEndpoints())
		}
		return nil
	})
	return d.awaitMembers(d.pod("henge-0"), size)
}

// awaitMembers waits until the cluster of a pod has the given number of members, all up, and returns that pod's status.
func (d *drill) awaitMembers(p *pod, size int) (status request.Status) {
	d.t.Helper()
	await(d.t, fmt.Sprintf("the cluster has %d members", size), func() error {
		status = d.statusOf(p)
		isDown := func(m request.MemberStatus) bool { return m.Health != request.HealthUp }
		if len(status.Members) != size || status.Changing || slices.ContainsFunc(status.Members, isDown) {
			return errors.New(d.hengeIn(p, "status"))
		}
		return nil
	})
	return status
}

// tryHenge runs a command in a pod, like kubectl exec.
func (d *drill) tryHenge(p *pod, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(d.t.Context(), stepTimeout)
	defer cancel()

	cmd := p.command(ctx, "henge", args...)
	if strings.HasPrefix(p.Metadata.Name, cartsPrefix) {
		cmd.Env = append(cmd.Env, "HENGE_SECRET_FILE=/secret/secret") // the example has a flag instead
	}
	return output(cmd)
}

func (d *drill) henge(args ...string) string {
	d.t.Helper()
	return d.hengeIn(d.pod("henge-0"), args...)
}

func (d *drill) hengeIn(p *pod, args ...string) string {
	d.t.Helper()
	return must.Get(d.tryHenge(p, args...))(d.t)
}

func (d *drill) statusOf(p *pod) request.Status {
	d.t.Helper()
	var view struct{ Nodes []request.NodeView }
	must.Do(d.t, json.Unmarshal([]byte(d.hengeIn(p, "status", "--pinned", "--output", "json")), &view))
	return *view.Nodes[0].Status
}

// request sends the nth request to the Service, which takes its ready endpoints in turn.
func (d *drill) request(n int, method, path, body string) (string, error) {
	endpoints := d.readyEndpoints()
	if len(endpoints) == 0 {
		return "", errors.New("the Service has no endpoints")
	}
	url := "https://" + endpoints[n%len(endpoints)] + ":7420" + path
	return send(context.WithoutCancel(d.t.Context()), d.service, method, url, body, http.Header{"Authorization": {"Bearer " + d.token}})
}

// startLoad puts new keys into both buckets until one fails or stopLoad is called. The value of a key is its path.
func (d *drill) startLoad() {
	ctx, cancel := context.WithCancel(d.t.Context())
	var load sync.WaitGroup
	d.stopLoad = func() {
		cancel()
		load.Wait()
	}
	d.t.Cleanup(d.stopLoad)

	load.Go(func() {
		for n := 0; pause(ctx, 200*time.Millisecond); n++ {
			for _, bucket := range []string{"ordinary", "linearizable"} {
				path := fmt.Sprintf("/v1/buckets/%s/keys/%d", bucket, n)
				_, err := d.request(n, http.MethodPut, path, path)
				if err == nil {
					d.written = append(d.written, path)
					continue
				}
				if d.t.Context().Err() == nil {
					d.t.Errorf("a put failed: %v", err)
				}
				return
			}
		}
	})
}

// checkWritten reads the keys of all acknowledged puts.
func (d *drill) checkWritten() {
	if len(d.written) == 0 {
		d.t.Fatal("no put was acknowledged")
	}
	for n, path := range d.written {
		if value, err := d.request(n, http.MethodGet, path, ""); value != path {
			d.t.Fatalf("%s is %q: %v", path, value, err)
		}
	}
	d.t.Logf("read all %d keys", len(d.written))
}
