//go:build long

package runbooks

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/ring/secret"
)

const (
	allInterfaces = " --http :7420 --rpc :7421 --gossip :7422 --redis :6379"
	withSecret    = " --secret-file " + secretFile

	// The key is in the bucket that Redis clients use by default.
	privatePath  = "/v1/buckets/redis/keys/card"
	privateValue = "4242"

	// insecureStep is the variable that opens a node, which errors and logs must name.
	insecureStep = "HENGE_INSECURE=true"
)

// pair is a host that runs a node, and another whose programs have no credential.
type pair struct {
	t           *testing.T
	node, other *host
	command     string // starts the node
}

// forServerAndEmbedded runs a test with "henge serve", and again with a program that embeds its node.
func forServerAndEmbedded(t *testing.T, test func(t *testing.T, p *pair)) {
	for name, program := range map[string]string{"server": "henge serve", "embedded": embeddedName} {
		t.Run(name, func(t *testing.T) { test(t, newPair(t, program)) })
	}
}

func newPair(t *testing.T, program string) *pair {
	s := newSite(t)
	p := &pair{t: t, node: s.newHost("n1", 1), other: s.newHost("other", 2), command: program + " --data data --init"}
	p.node.install(cluster.Built(t))
	p.node.install(embeddedProgram(t))
	p.node.writeFile(secretFile, secret.New())
	p.other.install(cluster.Built(t))
	return p
}

// start starts the node, and waits until it is ready.
func (p *pair) start(flags string) {
	p.t.Helper()
	p.node.start("henge", p.command+flags)
	p.node.awaitLocalProbe("/readyz")
}

// awaitLocalProbe waits until a health check of the host's node succeeds, with or without TLS.
func (h *host) awaitLocalProbe(path string) {
	h.t.Helper()
	script := fmt.Sprintf("curl -sSf http://127.0.0.1:7420%s || curl -sSfk https://127.0.0.1:7420%[1]s", path)
	cluster.Eventually(h.t, stepTimeout, h.name+path, func() (bool, string) {
		if h.services["henge"].Exited() {
			h.t.Fatalf("the node on %s has exited", h.name)
		}
		_, err := h.try(script)
		return err == nil, fmt.Sprint(err)
	})
}

// createData runs the node on loopback without a secret, and stores the private value.
func (p *pair) createData() {
	p.start("")
	p.node.await("henge bucket create redis --policy lww")
	p.node.await("curl -sSf -X PUT --data " + privateValue + " http://127.0.0.1:7420" + privatePath)
	p.node.stop("henge")
}

// curl returns the body of the response to a request, whatever its status is.
func (h *host) curl(args string) string {
	h.t.Helper()
	return must.Get(h.try("curl -sSk " + args))(h.t)
}

func (p *pair) getHTTP(scheme string) string {
	return p.other.curl(scheme + "://" + p.node.address() + ":7420" + privatePath)
}

// getRedis returns the value or the error with which the node replies to a GET. A nil config selects plaintext.
func (p *pair) getRedis(config *tls.Config) string {
	conn := must.Get(hostNetwork{host: p.other}.Dial(p.t.Context(), p.node.address()+":6379"))(p.t)
	defer conn.Close() //nolint:errcheck // the reply has been read
	must.Do(p.t, conn.SetDeadline(time.Now().Add(stepTimeout)))
	if config != nil {
		conn = tls.Client(conn, config)
	}

	must.Get(io.WriteString(conn, "GET card\r\n"))(p.t)
	replies := bufio.NewReader(conn)
	line := must.Get(replies.ReadString('\n'))(p.t)
	if strings.HasPrefix(line, "$") {
		line = must.Get(replies.ReadString('\n'))(p.t)
	}
	return strings.TrimSpace(line)
}

// hostNetwork dials from a host.
type hostNetwork struct {
	rpc.Network
	host *host
}

func (n hostNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return n.host.network.Dial(ctx, n.host.number-1, "tcp", addr)
}

// connectRPC returns nil if the node accepts an RPC connection from a node without a secret, and otherwise its reason.
func (p *pair) connectRPC() (err error) {
	endpoint := must.Get(rpc.New(rpc.Options{
		Self: func() rpc.Hello { return rpc.Hello{Node: 7, Name: "other", Level: ring.Level} }, Network: hostNetwork{host: p.other},
	}))(p.t)
	defer func() { must.Do(p.t, endpoint.Close()) }()

	// A dial times out after a second, which a busy machine can exceed.
	cluster.Eventually(p.t, stepTimeout, "an RPC handshake", func() (bool, string) {
		_, err = endpoint.Probe(p.t.Context(), p.node.address()+":7421")
		return !errors.Is(err, rpc.ErrUnreachable), fmt.Sprint(err)
	})
	return err
}

// joinFromOther starts a node with an empty directory on the other host, which finds the first one by gossip.
func (p *pair) joinFromOther(flags string) {
	p.other.run("rm -rf data")
	p.other.start("henge", "henge serve --data data --rpc :7421 --gossip :7422 --join "+p.node.address()+":7422"+flags)
}

// wantOpen checks that the other host gets the value through every port, which also shows that these probes work.
func (p *pair) wantOpen() {
	p.t.Helper()
	for port, got := range map[string]string{"HTTP": p.getHTTP("http"), "Redis": p.getRedis(nil)} {
		if got != privateValue {
			p.t.Errorf("%s: got %q, want the value", port, got)
		}
	}
	must.Do(p.t, p.connectRPC())

	p.joinFromOther(" --insecure")
	p.other.await("curl -sSf http://127.0.0.1:7420" + privatePath + " | grep -x " + privateValue)
	p.other.stop("henge")
}

// wantRefusal checks that the node exits with an error that has all the given texts, and has not created its directory.
func (p *pair) wantRefusal(flags string, texts ...string) {
	p.t.Helper()
	_, err := p.node.try("timeout 20 " + p.command + flags + " 2>refusal")
	if err == nil {
		p.t.Fatalf("%s: the node has started", flags)
	}

	wantTexts(p.t, flags, p.node.readFile("refusal"), texts...)
	if _, err := os.Stat(p.node.path("data")); !errors.Is(err, fs.ErrNotExist) {
		p.t.Fatalf("%s: the node has created its directory: %v", flags, err)
	}
}

func wantTexts(t *testing.T, what, got string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(got, text) {
			t.Errorf("%s: want %q in %q", what, text, got)
		}
	}
}

// A secret that is added after the first start closes every port to other hosts. The data stays usable with the secret.
func TestAccess_SecretAddedLater(t *testing.T) {
	must.SkipUnlessLong(t)
	forServerAndEmbedded(t, func(t *testing.T, p *pair) {
		p.createData()
		roots := must.Get(secret.Parse([]byte(p.node.readFile(secretFile))))(t).Roots()
		redisTLS := &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: roots, ServerName: p.node.address()}

		for _, flags := range []string{"", " --insecure --require-secret"} {
			p.start(allInterfaces + withSecret + flags)
			wantTexts(t, "HTTP", p.getHTTP("http"), "HTTPS only", insecureStep)
			wantTexts(t, "HTTPS", p.getHTTP("https"), "the request has no token", insecureStep)
			wantTexts(t, "Redis", p.getRedis(nil), "TLS only", insecureStep)
			wantTexts(t, "Redis over TLS", p.getRedis(redisTLS), "NOAUTH", insecureStep)
			wantTexts(t, "RPC", fmt.Sprint(p.connectRPC()), "the nodes of this cluster have a secret")
			if t.Failed() {
				return
			}

			// The node rejects gossip, so the other one never learns of the cluster.
			p.joinFromOther(" --insecure")
			p.other.awaitLog("henge", "start this one with the same secret", 1)
			if got := p.other.curl("http://127.0.0.1:7420" + privatePath); got == privateValue {
				t.Error("a node without the secret has read the value")
			}
			p.other.stop("henge")

			p.node.awaitLog("henge", insecureStep, 1)
			p.node.stop("henge")
		}

		// With the secret, the other host's node joins and reads.
		p.start(allInterfaces + withSecret)
		p.other.writeFile(secretFile, p.node.readFile(secretFile))
		p.joinFromOther(withSecret)
		p.other.await("henge get card --bucket redis --pinned" + withSecret + " | grep -x " + privateValue)
		p.other.stop("henge")
		p.node.stop("henge")

		p.start(allInterfaces + withSecret + " --insecure")
		p.wantOpen()
	})
}

// A node without a secret listens beyond loopback on none of its ports, unless it is insecure.
func TestAccess_NoSecret(t *testing.T) {
	must.SkipUnlessLong(t)
	forServerAndEmbedded(t, func(t *testing.T, p *pair) {
		for flag, port := range map[string]string{"--http": ":7420", "--redis": ":6379", "--rpc": ":7421", "--gossip": ":7422"} {
			for _, addr := range []string{port, p.node.address() + port} {
				p.wantRefusal(" "+flag+" "+addr, "other machines can reach "+addr+",", "henge secret new", "--secret-file", insecureStep)
			}
		}
		p.wantRefusal(allInterfaces+" --insecure --require-secret", "--insecure has no effect")

		p.createData()
		p.start(allInterfaces + " --insecure")
		p.wantOpen()
		p.node.awaitLog("henge", "anyone who can connect", 1)
		p.node.stop("henge")

		// The name localhost is no proof of loopback.
		p.node.writeFile("/etc/hosts", p.node.address()+" localhost\n")
		for _, flag := range []string{"--http", "--redis", "--rpc", "--gossip"} {
			_, err := p.node.try("timeout 20 " + p.command + " " + flag + " localhost:7500")
			wantTexts(t, flag+" localhost", fmt.Sprint(err), "other machines can reach "+p.node.address()+":7500")
		}
	})
}

// A handler that a program serves on all interfaces gives other hosts no data, whatever address they claim to have.
func TestAccess_MountedHandler(t *testing.T) {
	must.SkipUnlessLong(t)
	p := newPair(t, embeddedName)
	p.createData()
	url := "http://" + p.node.address() + ":8080" + privatePath

	p.start(" --handler :8080")
	for _, claimed := range []string{"", "127.0.0.1", "unknown", "192.0.2.1:1234"} {
		wantTexts(t, "as "+claimed, p.other.curl("-H 'X-Real-IP: "+claimed+"' "+url), "serves only clients on loopback")
	}
	wantTexts(t, "on loopback", p.node.curl("http://127.0.0.1:8080"+privatePath), privateValue)
	p.node.stop("henge")

	p.start(" --handler :8080" + withSecret)
	wantTexts(t, "with a secret", p.other.curl(url), "the request has no token")
	p.node.stop("henge")

	p.start(" --handler :8080 --insecure")
	wantTexts(t, "insecure", p.other.curl(url), privateValue)
}
