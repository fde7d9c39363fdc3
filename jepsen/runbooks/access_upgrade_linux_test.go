//go:build long

package runbooks

import (
	"fmt"
	"slices"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/ring/secret"
)

// openCluster is a cluster of the previous release that was created without a secret, and listens on all interfaces.
type openCluster struct {
	t       *testing.T
	nodes   []*host
	client  *host
	command string // starts a node
	keys    int    // the number of keys that have been written
}

func startOpenCluster(t *testing.T) *openCluster {
	s := newSite(t)
	c := &openCluster{t: t, client: s.newHost("client", operatorNumber), command: "henge serve --data data --expect 3" + allInterfaces}
	c.client.install(cluster.Built(t))
	c.client.writeFile(secretFile, secret.New())

	for number := 1; number <= 3; number++ {
		n := s.newHost(fmt.Sprint("n", number), number)
		n.install(cluster.PreviousRelease.Built(t))
		n.writeFile(secretFile, c.client.readFile(secretFile))
		n.env = append(n.env, insecureStep)
		c.nodes = append(c.nodes, n)
		c.command += " --join " + n.address() + ":7422"
	}
	for _, n := range c.nodes {
		n.start("henge", c.command)
	}
	for _, n := range c.nodes {
		n.awaitLocalProbe("/joinedz")
	}

	// The default timeout of one second would make the requests depend on this machine's speed.
	c.client.await("henge settings set timeout_ms=10000" + c.plain(c.nodes[0]))
	c.checkData(c.plain)
	return c
}

// plain returns the flags with which a command reaches only the given node, without a credential.
func (c *openCluster) plain(n *host) string {
	return " --pinned --url http://" + n.address() + ":7420"
}

// admin is like plain, with the secret.
func (c *openCluster) admin(n *host) string {
	return " --pinned --url https://" + n.address() + ":7420" + withSecret
}

// checkData writes a key to all replicas, and then reads all keys through every node.
func (c *openCluster) checkData(connect func(*host) string) {
	c.t.Helper()
	c.keys++
	c.client.await(fmt.Sprintf("henge put k%d v%[1]d --w all --strict", c.keys) + connect(c.nodes[c.keys%len(c.nodes)]))
	for _, n := range c.nodes {
		c.client.run(fmt.Sprintf(`for i in $(seq %d); do test "$(henge get k$i %s)" = v$i; done`, c.keys, connect(n)))
	}
}

// roll restarts one node at a time with a binary and additional variables, and checks the data after each.
func (c *openCluster) roll(binary string, connect func(*host) string, env ...string) {
	c.t.Helper()
	for _, n := range c.nodes {
		if !n.services["henge"].Exited() {
			n.stop("henge")
		}
		n.install(binary)
		unsetInsecure(n)
		n.env = append(n.env, env...)
		n.start("henge", c.command)
		n.awaitLocalProbe("/joinedz")
		c.checkData(connect)
	}
}

func unsetInsecure(n *host) {
	n.env = slices.DeleteFunc(n.env, func(entry string) bool { return entry == insecureStep })
}

// The upgrade of a cluster without a secret stops at the first node if that lacks the variable which the error names, and
// leaves its directory untouched. With the variable, the upgrade completes and can be rolled back.
func TestUpgrade_ClusterWithoutSecret(t *testing.T) {
	must.SkipUnlessLong(t)
	c := startOpenCluster(t)
	first := c.nodes[0]
	first.stop("henge")
	first.install(cluster.Built(t))
	unsetInsecure(first)

	// Opening the store would at least write its lock file and a new manifest.
	const listFiles = `find data -printf '%p %s %T@ %C@\n' | sort`
	before := must.Get(first.try(listFiles))(t)
	_, err := first.try("timeout 20 " + c.command)
	wantTexts(t, "the first node", fmt.Sprint(err), "exit status 2", "the node has no secret", "henge secret new", insecureStep)
	if after := must.Get(first.try(listFiles))(t); after != before {
		t.Errorf("the directory has changed from\n%s\nto\n%s", before, after)
	}
	c.client.run("henge get k1" + c.plain(c.nodes[1]))

	c.roll(cluster.Built(t), c.plain, insecureStep)
	c.client.await("henge status" + c.plain(first) + " | grep 'INSECURE: n1, n2, n3: it has no secret'")
	c.roll(cluster.PreviousRelease.Built(t), c.plain, insecureStep)
}

// A cluster that has a secret and plain_peers=on rejects its clients without a credential once it is upgraded without
// the variable. The log and the rejections name that, and it admits them again until the operator turns plain_peers off.
func TestUpgrade_SecretWithPlainPeers(t *testing.T) {
	must.SkipUnlessLong(t)
	c := startOpenCluster(t)
	first := c.nodes[0]
	c.command += withSecret
	c.roll(cluster.PreviousRelease.Built(t), c.plain, insecureStep)

	c.roll(cluster.Built(t), c.admin)
	for _, n := range c.nodes {
		n.awaitLog("henge", insecureStep, 1)
		_, err := c.client.try("henge get k1" + c.plain(n))
		wantTexts(t, "without TLS", fmt.Sprint(err), "HTTPS only", insecureStep)
		wantTexts(t, "without a token", c.client.curl("https://"+n.address()+":7420/v1/buckets/default/keys/k1"), "no token", insecureStep)
	}
	c.wantAccess(`"plain_peers":false,"anonymous":"none"`)
	c.client.run("henge status" + c.admin(first) + " > status; ! grep INSECURE status")

	c.roll(cluster.Built(t), c.admin, insecureStep)
	c.checkData(c.plain)
	c.wantAccess(`"plain_peers":true,"anonymous":"all"`)
	c.client.await("henge status" + c.admin(first) + " | grep 'INSECURE: n1, n2, n3: it runs with --insecure'")

	// The operator closes the cluster, which the previous release also honors.
	c.client.await("henge settings set plain_peers=off anonymous=none" + c.admin(first))
	c.roll(cluster.PreviousRelease.Built(t), c.admin, insecureStep)
	c.wantAccess(`"plain_peers":false,"anonymous":"none"`)
}

// wantAccess checks the settings that every node shows.
func (c *openCluster) wantAccess(settings string) {
	c.t.Helper()
	for _, n := range c.nodes {
		wantTexts(c.t, "settings of "+n.name, must.Get(c.client.try("henge settings show -o json"+c.admin(n)))(c.t), settings)
	}
}
