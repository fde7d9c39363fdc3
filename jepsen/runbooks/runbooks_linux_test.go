//go:build long

package runbooks

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// An operator follows the manual from the installation to a disaster, while an application writes. No acknowledged write
// is lost before the disaster, and the restore after it is exact.
func TestRunbooks_ClusterLifecycle(t *testing.T) {
	must.SkipUnlessLong(t)
	s := newSite(t, "nginx", "minio", "openssl")
	current := build(t, repositoryRoot)
	previous := must.Get(cluster.PreviousRelease.Build(t.Context(), t.TempDir()))(t)
	d := newDeployment(s, previous)

	began := time.Now()
	d.bootstrap()
	d.createToken()
	d.startProxy()
	d.startMinIO()
	d.operator.run(manual(t, "back up"))
	application := startLoad(t, newClient(d.operator))
	application.awaitProgress()

	for _, step := range []struct {
		name string
		run  func()
	}{
		{"upgrade", func() { d.upgrade(current) }},
		{"add a node", d.addNode},
		{"replace a dead node", func() { d.replaceNode(application) }},
		{"rotate the secret", d.rotateSecret},
		{"change an address", d.changeAddress}, // its new connections need the new secret
	} {
		t.Logf("after %v: %s", time.Since(began).Round(time.Second), step.name)
		step.run()
		d.awaitHealthy()
		application.awaitProgress()
		application.check()
	}

	// Only a backup of a cluster at rest has one correct result.
	t.Logf("after %v: back up, lose all nodes and restore", time.Since(began).Round(time.Second))
	application.stop()
	d.awaitHealthy()
	application.check()
	want := application.snapshot()
	d.operator.run(manual(t, "back up"))
	d.recoverFromDisaster()

	// The application restarts with its old token.
	application.client = newClient(d.operator)
	got := application.snapshot()
	for key := range want {
		if got[key] != want[key] {
			t.Errorf("%s was restored as %q, want %q", key, got[key], want[key])
		}
	}
	if len(got) != len(want) {
		t.Errorf("%d keys were restored, want %d", len(got), len(want))
	}
	t.Logf("after %v: %d keys are restored", time.Since(began).Round(time.Second), len(got))
}

func (d *deployment) bootstrap() {
	for number := 1; number <= 3; number++ {
		d.startNode(number, "bootstrap")
	}
	d.awaitHealthy()

	// The default timeout of one second would make the manual's commands depend on this machine's speed.
	d.nodes[0].await("henge settings set timeout_ms=10000 --url https://localhost:7420 --secret-file " + secretFile)
}

func (d *deployment) upgrade(binary string) {
	d.binary = binary
	d.operator.install(binary)

	for _, n := range d.nodes {
		n.stop("henge")
		n.install(binary)
		n.start("henge", manual(d.t, "bootstrap"))
		d.awaitProbe(n, "/joinedz")
	}
	d.awaitStatus("a rollback is still possible", func(s request.Status) bool {
		return s.Level == ring.MinLevel && time.Until(s.LevelRisesAt) > ring.RollbackPeriod-time.Hour
	})

	d.operator.run(manual(d.t, "hold level"))
	d.awaitStatus("the format level is held", func(s request.Status) bool { return s.Level == ring.MinLevel && s.LevelRisesAt.IsZero() })

	d.operator.run(manual(d.t, "finalize"))
	d.awaitStatus("the format level is the current one", func(s request.Status) bool { return s.Level == ring.Level })
	d.operator.run(manual(d.t, "back up"))
}

func (d *deployment) addNode() { d.join(4, "stage add") }

// replaceNode replaces n2, which fails without warning. The application must be able to write while nginx still lists it.
func (d *deployment) replaceNode(application *load) {
	d.nodes[1].powerOff()
	d.nodes = slices.Delete(d.nodes, 1, 2)
	d.awaitStatus("n2 is down", func(s request.Status) bool { return slices.ContainsFunc(s.Members, isDown) })
	application.awaitProgress()

	d.reloadProxy()
	d.join(5, "stage replace")
}

// join starts a new node, and makes it a member with the given step of a layout change.
func (d *deployment) join(number int, stage string) {
	n := d.startNode(number, "start new node")
	d.awaitProbe(n, "/livez")
	d.operator.await("henge status | grep -w " + n.name)

	d.operator.run(manual(d.t, stage))
	d.operator.run(manual(d.t, "apply"))
	d.reloadProxy()
}

func (d *deployment) rotateSecret() {
	d.operator.run("cp " + secretFile + " old.secret")
	d.operator.run(manual(d.t, "new secret"))
	for _, n := range d.nodes {
		n.writeFile(secretFile+".new", d.operator.readFile(secretFile+".new"))
	}

	for i, step := range []string{"add secret", "swap secrets", "remove secret"} {
		for _, h := range append([]*host{d.operator}, d.nodes...) {
			h.run(manual(d.t, step))
		}
		for _, n := range d.nodes {
			n.awaitLog("henge", "reloaded secret file", i+1)
		}
		if step != "swap secrets" {
			d.reloadProxy()
		}
		d.operator.run("henge token list")
	}

	if _, err := d.operator.try("henge token list --secret-file old.secret"); err == nil {
		d.t.Error("the old secret still grants access")
	}
}

// changeAddress reboots n3 with another address, and starts it with its usual command.
func (d *deployment) changeAddress() {
	n := d.nodes[1]
	n.stop("henge")
	n.powerOff()
	n.boot(spareNumber)
	n.start("henge", manual(d.t, "bootstrap"))

	d.awaitProbe(n, "/readyz")
	d.reloadProxy()
}

// recoverFromDisaster replaces all nodes by new hosts, and restores the last backup.
func (d *deployment) recoverFromDisaster() {
	for _, n := range d.nodes {
		n.powerOff()
	}
	d.nodes = nil

	d.bootstrap()
	d.reloadProxy()
	d.operator.run(manual(d.t, "verify backup"))
	d.operator.run(manual(d.t, "restore cluster"))
}

// Two nodes form a cluster although the one that should have created it never starts.
func TestRunbooks_FirstNodeLost(t *testing.T) {
	must.SkipUnlessLong(t)
	d := newDeployment(newSite(t), build(t, repositoryRoot))
	n2 := d.startNode(2, "bootstrap")
	n3 := d.startNode(3, "bootstrap")
	d.awaitProbe(n2, "/livez")
	d.awaitProbe(n3, "/livez")

	n2.stop("henge")
	n2.start("henge", manual(t, "rescue"))
	d.awaitHealthy()
	d.operator.await(manual(t, "connect"))
}

// Without a secret, a node opens no port to other hosts unless its flags say so. If it joins one, it names those flags.
func TestRunbooks_NoSecret(t *testing.T) {
	must.SkipUnlessLong(t)
	s := newSite(t)
	n := s.newHost("n1", 1)
	n.install(build(t, repositoryRoot))

	const flags = "--http :7420 --rpc :7421 --gossip :7422"
	_, err := n.try("henge serve --data joiner --join " + s.network.Host(1) + ":7422")
	if err == nil || !strings.Contains(err.Error(), flags) {
		t.Errorf("joining another host from loopback: got %v, want an error that names %s", err, flags)
	}

	bootstrap := regexp.MustCompile(`--secret-file \S+`).ReplaceAllString(manual(t, "bootstrap"), "")
	for _, command := range []string{bootstrap, "henge serve --data single --init", "henge serve --data first --init --expect 3"} {
		n.start("henge", command)
		n.await("curl --fail http://127.0.0.1:7420/livez")
		for port := 7420; port <= 7422; port++ {
			_, err := s.network.Dial(t.Context(), operatorNumber-1, "tcp", fmt.Sprintf("%s:%d", n.address(), port))
			if !errors.Is(err, syscall.ECONNREFUSED) {
				t.Errorf("%s: connecting to port %d from another host: got %v, want a refusal", command, port, err)
			}
		}
		n.stop("henge")
	}
}
