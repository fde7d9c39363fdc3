//go:build long

package runbooks

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
)

const secretFile = "/etc/henge/secret"

// build runs the manual's build command in a source tree, and returns the path of the binary.
func build(t *testing.T, source string) string {
	binary := filepath.Join(t.TempDir(), "henge")
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", manual(t, "build"))
	cmd.Dir = source
	cmd.Env = append(os.Environ(), "GOFLAGS="+os.Getenv("GOFLAGS")+" -o="+binary)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build in %s: %v\n%s", source, err, out)
	}
	return binary
}

// deployment is a cluster and the host from which it is operated.
type deployment struct {
	*site
	operator *host
	binary   string  // what new hosts install
	nodes    []*host // those that are running

	hasProxyCache bool // nginx has the cache of tools.md
}

// newDeployment sets up the operator's host, and generates the secret there.
func newDeployment(s *site, binary string) *deployment {
	d := &deployment{site: s, binary: binary, operator: s.newHost("operator", operatorNumber)}
	d.operator.install(binary)
	d.operator.writeFile(".curlrc", "fail-with-body\nsilent\nshow-error\n") // so that an HTTP error fails a script
	d.operator.run(manual(s.t, "create secret"))
	return d
}

// startNode runs a command from the manual on a new host that has the binary and the secret.
func (d *deployment) startNode(number int, snippet string) *host {
	n := d.newHost(fmt.Sprintf("n%d", number), number)
	n.install(d.binary)
	n.writeFile(secretFile, d.operator.readFile(secretFile))
	n.start("henge", manual(d.t, snippet))
	d.nodes = append(d.nodes, n)
	return n
}

// awaitProbe waits until one of a node's health checks succeeds from the operator's host.
func (d *deployment) awaitProbe(n *host, path string) {
	d.t.Helper()
	d.operator.run("henge ca --secret-file " + secretFile + " > probe.pem")
	cluster.Eventually(d.t, stepTimeout, n.name+path, func() (bool, string) {
		if n.services["henge"].Exited() {
			d.t.Fatalf("the node on %s has exited", n.name)
		}
		_, err := d.operator.try(fmt.Sprintf("curl --cacert probe.pem https://%s:7420%s", n.address(), path))
		return err == nil, fmt.Sprint(err)
	})
}

// awaitStatus waits until the status of every running node satisfies a condition.
func (d *deployment) awaitStatus(what string, holds func(request.Status) bool) {
	d.t.Helper()
	for _, n := range d.nodes {
		cluster.Eventually(d.t, stepTimeout, n.name+": "+what, func() (bool, string) {
			out, err := n.try("henge status -o json --pinned --url https://localhost:7420 --secret-file " + secretFile)
			if err != nil {
				return false, err.Error()
			}

			var view struct{ Nodes []request.NodeView }
			must.Do(d.t, json.Unmarshal([]byte(out), &view))
			return holds(*view.Nodes[0].Status), out
		})
	}
}

// awaitHealthy waits until the running nodes are the only members, reach each other, and have no hints.
func (d *deployment) awaitHealthy() {
	d.t.Helper()
	for _, n := range d.nodes {
		d.awaitProbe(n, "/readyz")
	}
	d.awaitStatus("the cluster is healthy", func(s request.Status) bool {
		return len(s.Members) == len(d.nodes) && !slices.ContainsFunc(s.Members, isDown) && s.Hints.Count == 0
	})
}

func isDown(m request.MemberStatus) bool { return m.Health != request.HealthUp }

// upstreamServers matches a group of adjacent server lines, and captures the port and parameters of the first.
var upstreamServers = regexp.MustCompile(`(?m)^ *server [\d.]+(:7420[^;]*;).*\n(?: *server [\d.]+:.*\n)*`)

// configureProxy writes the manual's nginx configuration, with the running nodes as its upstream servers.
func (d *deployment) configureProxy() {
	var servers strings.Builder
	for _, n := range d.nodes {
		fmt.Fprintf(&servers, "server %s${1}\n", n.address())
	}

	config := upstreamServers.ReplaceAllString(manual(d.t, "nginx"), servers.String())
	if d.hasProxyCache {
		config = manual(d.t, "cache zone") + "\n" + strings.Replace(config, "location / {", manual(d.t, "cache locations")+"\nlocation / {", 1)
	}

	const frame = `daemon off; user root; pid /var/nginx.pid; error_log stderr notice; events {}
http {
log_format brief '$request_method $status $upstream_addr';
access_log /var/log/nginx/access.log brief;
%s
}`
	d.operator.writeFile("/etc/nginx/nginx.conf", fmt.Sprintf(frame, config))
}

// createToken writes the application's token and the CA certificate to the operator's host. The application creates its
// buckets itself, so it omits the manual's commands for those, and adds the right that this needs.
func (d *deployment) createToken() {
	_, commands, _ := strings.Cut(manual(d.t, "create token"), "\n(umask")
	d.operator.run(manual(d.t, "connect") + "\n(umask" + strings.Replace(commands, "--can ", "--can own,", 1))
}

// startProxy starts nginx on the operator's host, and directs the operator's commands through it.
func (d *deployment) startProxy() {
	op := d.operator
	op.run("cp ca.pem /etc/nginx/henge.pem")
	op.run("openssl req -config /dev/null -x509 -newkey rsa:2048 -nodes -subj /CN=site -keyout /etc/nginx/site.key -out /etc/nginx/site.pem " +
		"-addext subjectAltName=IP:" + op.address())
	d.configureProxy()
	op.start("nginx", "nginx")

	url := "https://" + op.address()
	op.await("curl --cacert /etc/nginx/site.pem " + url + "/readyz")
	op.env = append(op.env, "HENGE_URL="+url, "HENGE_PINNED=true", "HENGE_CA=/etc/nginx/site.pem", "HENGE_SECRET_FILE="+secretFile, "HENGE_YES=true")
}

// reloadProxy gives nginx the current nodes and CA certificates, and waits until its old worker accepts no more requests.
func (d *deployment) reloadProxy() {
	const retired = "gracefully shutting down"
	reloads := strings.Count(d.operator.readFile("nginx.log"), retired)
	d.configureProxy()
	d.operator.run(manual(d.t, "reload nginx"))
	d.operator.awaitLog("nginx", retired, reloads+1)
}

// startMinIO starts an S3 server with the bucket "backups" on its own host, and gives the operator its credentials.
func (d *deployment) startMinIO() {
	const user, password = "runbooks", "not-a-secret"
	h := d.newHost("storage", storageNumber)
	h.env = append(h.env, "MINIO_ROOT_USER="+user, "MINIO_ROOT_PASSWORD="+password, "MINIO_UPDATE=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_BROWSER=off")
	h.install(must.Get(exec.LookPath("minio"))(d.t))
	h.run("mkdir -p /var/lib/minio/backups")
	h.start("minio", "minio server --quiet /var/lib/minio")

	endpoint := "http://" + h.address() + ":9000"
	d.operator.await("curl " + endpoint + "/minio/health/cluster")
	d.operator.env = append(d.operator.env, "AWS_ENDPOINT_URL="+endpoint, "AWS_ACCESS_KEY_ID="+user, "AWS_SECRET_ACCESS_KEY="+password)
}
