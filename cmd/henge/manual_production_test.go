//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/cmd/henge/backup"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// The columns of the tables in deploy.md.
const (
	serverColumn   = 2
	embeddedColumn = 3
)

// manualSection returns the text below a second-level heading of a page.
func manualSection(t *testing.T, page, heading string) string {
	t.Helper()
	_, rest, found := strings.Cut(readManualPage(t, page), "\n## "+heading+"\n")
	if !found {
		t.Fatalf("%s has no section %q", page, heading)
	}

	section, _, _ := strings.Cut(rest, "\n## ")
	return section
}

// manualScripts returns the shell blocks of a section, of which there must be at least one.
func manualScripts(t *testing.T, page, heading string) (scripts []string) {
	t.Helper()
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)\n```").FindAllStringSubmatch(manualSection(t, page, heading), -1) {
		scripts = append(scripts, block[1])
	}

	if len(scripts) == 0 {
		t.Fatalf("the section %q of %s has no commands", heading, page)
	}
	return scripts
}

// productionColumn returns the code spans in one column of a section's table, from top to bottom.
func productionColumn(t *testing.T, heading string, column int) (spans []string) {
	t.Helper()
	_, rows, _ := strings.Cut(manualSection(t, "deploy.md", heading), "| --- |\n")
	for row := range strings.Lines(rows) {
		if !strings.HasPrefix(row, "|") {
			break
		}
		for _, span := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(strings.Split(row, "|")[column], -1) {
			spans = append(spans, span[1])
		}
	}

	if len(spans) == 0 {
		t.Fatalf("the section %q of deploy.md has no table", heading)
	}
	return spans
}

// checkAutoManage succeeds once automatic membership is on. The nodes turn it on in the background, after they have joined.
const checkAutoManage = `henge settings show -o json | grep '"auto_manage":true'`

// productionPorts is the first port of three nodes on loopback, which stand for the manual's three machines.
type productionPorts int

func (p productionPorts) address(node, listener int) string {
	return fmt.Sprintf("127.0.0.1:%d", int(p)+10*node+listener)
}

// productionServers runs the manual's commands against three processes.
type productionServers struct {
	*bashShell
	ports productionPorts
}

// localize replaces the manual's addresses and directories with those of the test.
func (s productionServers) localize(script string) string {
	pairs := []string{"/etc/henge", s.dir + "/etc", "/backups", s.dir + "/backups", "curl ", "curl --silent --show-error --fail-with-body "}
	for node := range 3 {
		pairs = append(pairs, fmt.Sprintf("10.0.0.%d:7420", node+1), s.ports.address(node, cluster.HTTP))
		pairs = append(pairs, fmt.Sprintf("10.0.0.%d:7422", node+1), s.ports.address(node, cluster.Gossip))
	}
	return strings.NewReplacer(pairs...).Replace(script)
}

// startServer runs the command of deploy.md, with the flags that the table below it adds.
func (s productionServers) startServer(node int) *backgroundCommand {
	s.t.Helper()
	name := fmt.Sprint("n", node+1)
	command := s.localize(manualScripts(s.t, "deploy.md", "Bootstrap a cluster")[1])
	command = strings.Replace(command, "/var/lib/henge", name, 1)

	for _, flag := range productionColumn(s.t, "Bootstrap a cluster", serverColumn) {
		switch {
		case flag == "--zone":
			command += " --zone rack-" + name
		case !strings.Contains(command, flag):
			command += " " + flag
		}
	}

	// The nodes share a machine, so they cannot use the default name and addresses.
	return s.start(fmt.Sprintf("%s --name %s --http %s --rpc %s --gossip %s", command, name,
		s.ports.address(node, cluster.HTTP), s.ports.address(node, cluster.RPC), s.ports.address(node, cluster.Gossip)))
}

// awaitSuccess repeats a script until it succeeds.
func (s *bashShell) awaitSuccess(script string) {
	s.t.Helper()
	cluster.Eventually(s.t, e2eTimeout, script, func() (bool, string) {
		result := s.tryRun(script)
		return result.code == exit.OK, result.out + result.err
	})
}

func (s productionServers) awaitProbe(node int, path string) {
	s.t.Helper()
	s.awaitSuccess(s.localize("curl --cacert <(henge ca --secret-file /etc/henge/secret) https://" + s.ports.address(node, cluster.HTTP) + path))
}

// A reader who follows deploy.md gets a cluster that is closed to strangers, creates no bucket by accident, is backed
// up, and keeps its data through a rolling restart.
func TestManual_ProductionServers(t *testing.T) {
	t.Parallel()
	s := productionServers{bashShell: newBashShell(t), ports: productionPorts(freePorts(t, 3))}
	restart := productionColumn(t, "Restart and upgrade", serverColumn)
	checkStop, joinedProbe := restart[0], restart[1]

	s.run(exit.OK, s.localize(manualScripts(t, "deploy.md", "Bootstrap a cluster")[0]))
	servers := []*backgroundCommand{s.startServer(0), s.startServer(1), s.startServer(2)}
	for node := range servers {
		s.awaitProbe(node, joinedProbe)
	}

	// Later commands run in the shell in which the reader has exported the variables.
	connect := manualScripts(t, "deploy.md", "Connect")
	s.run(exit.OK, s.localize(connect[0]))
	stranger := s.tryRun(s.localize("curl --cacert <(henge ca --secret-file /etc/henge/secret) https://10.0.0.1:7420/v1/buckets/default/keys/greeting"))
	wantContains(t, "a get without a token", stranger.out, "unauthenticated")
	admin := s.localize(strings.Join(regexp.MustCompile(`(?m)^export .*\n`).FindAllString(connect[0], -1), ""))

	// The service's token writes to its bucket, and a misspelt name is an error.
	service := manualScripts(t, "deploy.md", "Create buckets and tokens")
	s.run(exit.OK, admin+s.localize(service[0]))
	s.awaitSuccess(s.localize(service[1])) // another node may not know the token yet
	misspelt := s.tryRun(s.localize(strings.Replace(service[1], "shop-orders", "shop-ordres", 1)))
	wantContains(t, "a put to a misspelt bucket", misspelt.out, "no_bucket")

	s.awaitSuccess(admin + checkAutoManage)
	wantContains(t, "status", s.run(exit.OK, admin+"henge status -o json").out, "rack-n1", "rack-n2", "rack-n3")

	// The scheduled backup runs until the test ends.
	s.start("bash -ec '" + admin + "exec " + s.localize(manualScripts(t, "deploy.md", "Back up and monitor")[0]) + "'")
	s.awaitSuccess(s.localize("henge backup verify /backups/shop --bucket shop-orders --newest 1h"))

	for node, server := range servers {
		s.awaitSuccess(admin + strings.Replace(checkStop, "NAME", fmt.Sprint("n", node+1), 1))
		must.Do(t, server.cmd.Process.Signal(syscall.SIGTERM))
		if err := server.cmd.Wait(); err != nil {
			t.Fatalf("n%d ended with %v:\n%s", node+1, err, server.err.String())
		}

		s.startServer(node)
		s.awaitProbe(node, joinedProbe)
	}

	s.run(exit.OK, admin+s.localize("henge restore /backups/shop --bucket shop-orders --as shop-rehearsal"))
	for _, bucket := range []string{"shop-orders", "shop-rehearsal"} {
		wantContains(t, bucket, s.run(exit.OK, admin+"henge get alice --bucket "+bucket).out, "two apples")
	}
}

// productionOptions returns the options that deploy.md names for an embedded node.
func productionOptions(t *testing.T, ports productionPorts, node int, secretFile string) henge.Options {
	t.Helper()
	name := fmt.Sprint("n", node+1)
	o := henge.Options{Name: name, RPC: ports.address(node, cluster.RPC), Gossip: ports.address(node, cluster.Gossip)}

	for _, option := range productionColumn(t, "Bootstrap a cluster", embeddedColumn) {
		switch option {
		case "SecretFile":
			o.SecretFile = secretFile
		case "Join":
			o.Join = []string{ports.address(0, cluster.Gossip), ports.address(1, cluster.Gossip), ports.address(2, cluster.Gossip)}
		case "Expect: 3":
			o.Expect = 3
		case "Zone":
			o.Zone = "rack-" + name
		case "AutoManage":
			o.AutoManage = true
		case "HTTP":
			o.HTTP = ports.address(node, cluster.HTTP)
		default:
			t.Fatalf("deploy.md names the option %s, which this test does not set", option)
		}
	}
	return o
}

// The options and calls of deploy.md give embedded nodes the same cluster as TestManual_ProductionServers gets.
func TestManual_ProductionEmbedded(t *testing.T) {
	t.Parallel()
	s, ports := newBashShell(t), productionPorts(freePorts(t, 3))
	secretFile := filepath.Join(s.dir, "secret")
	must.Do(t, os.WriteFile(secretFile, []byte(s.run(exit.OK, "henge secret new").out), 0o600))

	ctx, cancel := context.WithTimeout(t.Context(), 5*e2eTimeout)
	defer cancel()
	open := func(i int) *henge.Node {
		options := productionOptions(t, ports, i, secretFile)
		node := must.Get(henge.Open(ctx, filepath.Join(s.dir, options.Name), options))(t)
		t.Cleanup(func() { _ = node.Close() }) // fails for the node that the restart has closed
		return node
	}
	awaitJoined := func(node *henge.Node) {
		cluster.Eventually(t, e2eTimeout, "the node to join", func() (bool, string) {
			err := node.CheckJoined()
			return err == nil, fmt.Sprint(err)
		})
	}

	nodes := []*henge.Node{open(0), open(1), open(2)}
	for _, node := range nodes {
		awaitJoined(node)
	}

	// The program writes to its bucket, and a misspelt name is an error.
	must.Get(nodes[0].SetSettings(ctx, func(settings henge.Settings) (henge.Settings, error) {
		settings.AutoBuckets = false
		return settings, nil
	}))(t)
	orders := must.Get(nodes[0].OpenBucket(ctx, "shop-orders", henge.BucketSettings{Linearizable: true, Changes: true}))(t)
	must.Get(orders.Put(ctx, "alice", []byte("two apples"), henge.WriteOptions{}))(t)
	if _, err := nodes[0].Bucket("shop-ordres").Put(ctx, "alice", nil, henge.WriteOptions{}); !errors.Is(err, henge.ErrNoBucket) {
		t.Errorf("a put to a misspelt bucket returned %v, want ErrNoBucket", err)
	}

	// The command reaches the nodes, and needs the secret for that.
	s.env = append(s.env, "HENGE_URL=https://"+ports.address(0, cluster.HTTP), "HENGE_SECRET_FILE="+secretFile)
	s.awaitSuccess(checkAutoManage)
	wantContains(t, "settings", s.run(exit.OK, "henge settings show -o json").out, `"anonymous":"none"`)
	wantContains(t, "status", s.run(exit.OK, "henge status -o json").out, "rack-n1", "rack-n2", "rack-n3")

	backups := filepath.Join(s.dir, "backups")
	must.Get(backup.Create(ctx, backup.Embedded(nodes[0]), backups, backup.Options{}))(t)

	for _, call := range productionColumn(t, "Restart and upgrade", embeddedColumn) {
		switch call {
		case "AwaitSafeToStop":
			must.Do(t, nodes[0].AwaitSafeToStop(ctx))
		case "Drain":
			must.Do(t, nodes[0].Drain(ctx))
		case "Close":
			must.Do(t, nodes[0].Close())
		case "CheckJoined":
			awaitJoined(open(0))
		default:
			t.Fatalf("deploy.md names the call %s, which this test does not make", call)
		}
	}

	s.run(exit.OK, "henge restore backups --bucket shop-orders --as shop-rehearsal")
	for _, bucket := range []string{"shop-orders", "shop-rehearsal"} {
		wantContains(t, bucket, s.run(exit.OK, "henge get alice --bucket "+bucket).out, "two apples")
	}
}
