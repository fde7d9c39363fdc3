//go:build long

package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

// cloneVariable names the copy of the repository. It is set in the copy of a test that runs inside kubelet.sh.
const cloneVariable = "HENGE_KUBELETS_CLONE"

var machineNames = []string{"m1", "m2", "m3", "m4"}

// realCluster is a cluster of kubelet.sh, seen from the namespaces of its control plane.
type realCluster struct {
	*controlPlane
	clone string
}

// withRealCluster runs build in a fresh copy of the repository, and then runs the test again inside a new cluster, where
// it calls f. The script build must write the image to load to image.tar, and the henge command to $GOBIN.
func withRealCluster(t *testing.T, build string, f func(c *realCluster)) {
	must.SkipUnlessLong(t)
	clone := os.Getenv(cloneVariable)
	if clone == "" {
		runInRealCluster(t, build)
		return
	}

	go func() {
		_, _ = io.Copy(io.Discard, os.NewFile(3, "pipe")) // any result means that the outer test has died
		os.Exit(1)
	}()

	// The manual's commands expect the files of a clone in the working directory, but the clone is read-only here.
	for _, name := range []string{"docs", "dist"} {
		must.Do(t, os.Symlink(filepath.Join(clone, name), name))
	}

	certificate := must.Get(os.ReadFile("certs/apiserver.crt"))(t)
	c := &realCluster{controlPlane: &controlPlane{t: t, client: newTLSClient(certificate, gateway)}, clone: clone}
	c.kubectl("label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted")
	c.routeServicesAround("")
	defer c.logPodsIfFailed()
	f(c)
}

func runInRealCluster(t *testing.T, build string) {
	if _, err := output(exec.CommandContext(t.Context(), "./kubelet.sh", "--check")); err != nil {
		t.Skipf("skipped: %v", err)
	}
	for program := range strings.FieldsSeq("kubelet kube-proxy kube-apiserver kubectl etcd coredns containerd runc host-local iptables busybox buildah") {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("skipped: real kubelets need %s on the PATH", program)
		}
	}

	// Unlike git clone, this includes uncommitted changes.
	dir := t.TempDir()
	clone := filepath.Join(dir, "clone")
	must.Do(t, os.Mkdir(clone, 0o755))
	must.Get(runScript(t.Context(), "../..", fmt.Sprintf(
		`git ls-files -z --cached --others --exclude-standard | tar --null --ignore-failed-read -T - -c | tar -C %q -x`, clone)))(t)

	t.Setenv("GOBIN", filepath.Join(dir, "bin"))
	t.Setenv("PATH", os.Getenv("GOBIN")+":"+os.Getenv("PATH"))
	must.Get(runScript(t.Context(), clone, build))(t)

	cmd := exec.CommandContext(t.Context(), "./kubelet.sh", filepath.Join(dir, "state"), must.Get(os.Executable())(t), "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), cloneVariable+"="+clone, "IMAGES="+filepath.Join(clone, "image.tar"), fmt.Sprint("MACHINES=", len(machineNames)))
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // lets the script remove its cgroups
	cmd.Stdout = t.Output()
	cmd.Stderr = cmd.Stdout

	// The copy exits at the end of this pipe, which comes when this process dies.
	reader, writer, err := os.Pipe()
	must.Do(t, err)
	cmd.ExtraFiles = []*os.File{reader}
	must.Do(t, errors.Join(cmd.Run(), reader.Close(), writer.Close()))
}

// runScript runs shell commands in a directory until one fails, and returns their output.
func runScript(ctx context.Context, dir, script string) (string, error) {
	cmd := exec.CommandContext(ctx, "bash", "-eo", "pipefail", "-c", script)
	cmd.Dir = dir
	return output(cmd)
}

// pageCommands returns the one block of shell commands in a page of the manual that contains the given text.
func pageCommands(t *testing.T, path, text string) string {
	t.Helper()
	var blocks []string
	for _, match := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(must.Get(os.ReadFile(path))(t)), -1) {
		if strings.Contains(match[1], text) {
			blocks = append(blocks, match[1])
		}
	}

	if len(blocks) != 1 {
		t.Fatalf("%s has %d blocks of commands with %q, want 1", path, len(blocks), text)
	}
	return blocks[0]
}

// shell runs commands that must succeed, and returns their output.
func (c *realCluster) shell(script string) string {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), stepTimeout)
	defer cancel()
	return must.Get(runScript(ctx, ".", script))(c.t)
}

// step runs a part of a drill, and logs its duration.
func (c *realCluster) step(name string, run func()) {
	c.t.Helper()
	began := time.Now()
	run()
	if c.t.Failed() {
		c.t.Fatalf("%s: failed", name)
	}
	c.t.Logf("%s: passed in %v", name, time.Since(began).Round(time.Second))
}

// switchMachine switches a machine "on" or "off".
func (c *realCluster) switchMachine(machine, state string) {
	script := filepath.Join(c.clone, "jepsen/kubernetes/kubelet.sh")
	must.Get(output(exec.CommandContext(c.t.Context(), script, "--switch-"+state, strings.TrimPrefix(machine, "m"))))(c.t)
}

// routeServicesAround sends the test's requests for Services to the kube-proxy of any machine but the given one.
func (c *realCluster) routeServicesAround(machine string) {
	router := "10.88.0.11"
	if machine == "m1" {
		router = "10.88.0.12"
	}
	must.Get(output(exec.CommandContext(c.t.Context(), "ip", "route", "replace", "10.96.0.0/24", "via", router)))(c.t)
}

// realPod is the part of a Pod that the drill reads.
type realPod struct {
	Metadata metadata
	Spec     struct{ NodeName string }
	Status   struct {
		PodIP             string
		Conditions        []podCondition
		ContainerStatuses []struct{ RestartCount int }
	}
}

type podCondition struct{ Type, Status string }

// isServing reports whether the Services send requests to the pod.
func (p realPod) isServing() bool {
	return p.Metadata.DeletionTimestamp == "" && slices.Contains(p.Status.Conditions, podCondition{"Ready", "True"})
}

func (c *realCluster) pods() []realPod {
	c.t.Helper()
	var list struct{ Items []realPod }
	must.Do(c.t, c.call(c.t.Context(), http.MethodGet, corePath+"pods", "", &list))
	return list.Items
}

func (c *realCluster) servingPods() []realPod {
	c.t.Helper()
	return slices.DeleteFunc(c.pods(), func(p realPod) bool { return !p.isServing() })
}

func (c *realCluster) logPodsIfFailed() {
	if !c.t.Failed() {
		return
	}

	// The kubelet of a machine that is off cannot serve logs, so read the files.
	logs, err := runScript(c.t.Context(), ".", `kubectl get pods --output wide; tail -n 15 m*/log/pods/*/*/*.log | cut -c -300`)
	c.t.Logf("pods (%v):\n%s", err, logs)
}
