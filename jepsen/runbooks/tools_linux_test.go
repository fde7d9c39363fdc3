//go:build long

package runbooks

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
)

// tofuModule stores one number in the state. Its resource is built into OpenTofu, so no provider is downloaded.
const tofuModule = `
variable "round" {}
resource "terraform_data" "round" { input = var.round }
output "round" { value = terraform_data.round.output }
`

// toolUser runs the programs of docs/tools.md on the operator's host, which has no route beyond the site.
type toolUser struct {
	*host
	report       string // what curl has uploaded last
	uploads      int
	applies      int
	accessLogEnd int // the length of nginx's access log that has been read
}

// Unmodified curl, OpenTofu and rclone use a cluster through the manual's nginx, with TLS and a token as the password.
// No request fails after a node has been killed. While another is cut off, the writers succeed by their own retries. Each
// program then reads the last write.
func TestTools_SurviveNodeFaults(t *testing.T) {
	must.SkipUnlessLong(t)
	d := newDeployment(newSite(t, "nginx", "openssl", "tofu", "rclone"), build(t, repositoryRoot))
	d.bootstrap()
	d.createToken()
	d.startProxy()
	u := d.newToolUser()
	u.writeThroughEachNode()
	u.checkReads()

	// Ignore the earlier requests, which include the polling of /readyz.
	u.newRequests()
	killed := d.nodes[1]
	d.killNode(killed)
	u.writeThroughEachNode()
	u.checkReads()
	requests := u.newRequests()
	if regexp.MustCompile(`(?m)^\w+ 5`).MatchString(requests) || !strings.Contains(requests, "PUT 204 "+killed.address()+":7420 : ") {
		t.Errorf("want no failure after the kill, and a put that nginx has tried on %s first:\n%s", killed.address(), requests)
	}
	killed.start("henge", manual(t, "bootstrap"))
	d.awaitHealthy()

	// The first put to the isolated node arrives before it has noticed, so the node stores that put although it fails.
	isolated := d.nodes[2]
	d.setPeerLinks(isolated, link.State{Cut: true})
	u.writeThroughEachNode()
	requests = u.newRequests()
	if !regexp.MustCompile(`PUT 50[34] .*` + regexp.QuoteMeta(isolated.address())).MatchString(requests) {
		t.Errorf("no put has failed on %s, which is cut off:\n%s", isolated.address(), requests)
	}

	d.setPeerLinks(isolated, link.State{})
	d.awaitHealthy()
	for range d.nodes {
		u.checkReads()
	}
	if got := must.Get(u.try(`henge get report.csv --bucket ci-files --r all`))(t); got != u.report {
		t.Errorf("a read from all replicas returned %.40q, want %.40q", got, u.report)
	}

	d.hasProxyCache = true
	d.reloadProxy()
	u.checkCache()
}

// checkCache checks that nginx serves a value from its cache, but only the current one, and only to those who may read it.
func (u *toolUser) checkCache() {
	t := u.t
	u.checkReads()
	u.newRequests()
	u.checkReads()
	if requests := u.newRequests(); !strings.Contains(requests, "GET 200 -") {
		t.Errorf("no get was served from the cache:\n%s", requests)
	}
	u.writeThroughEachNode()
	u.checkReads()

	// A renewal changes only a header.
	const key = "/v1/buckets/ci-files/keys/report.csv"
	request := func(token, path, options string) string {
		return must.Get(u.try(fmt.Sprintf("curl -o /dev/null -D - -u ci:%s %s https://%s%s", token, options, u.address(), path)))(t)
	}
	request("$CI_TOKEN", key, "-X PATCH -H 'Henge-TTL: 1h'")
	if header := request("$CI_TOKEN", key, ""); !strings.Contains(header, "Henge-Expires-At") {
		t.Errorf("a get after a renewal has no expiry:\n%s", header)
	}

	expect := func(token, path, options, status string) {
		if header := request(token, path, options); !strings.HasPrefix(header, "HTTP/1.1 "+status) {
			t.Errorf("curl %s %s with the token %q: want status %s, got:\n%s", options, path, token, status, header)
		}
	}
	for _, path := range []string{key, "/v1/buckets/ci-files", "/v1/cluster"} {
		expect("$CI_TOKEN", path, "", "200")
		expect("", path, "", "401")
	}

	expect("$CI_TOKEN", key, "-X DELETE", "204")
	expect("$CI_TOKEN", key, "", "404")

	u.run("henge token revoke ci")
	u.await(fmt.Sprintf("curl -u ci:$CI_TOKEN https://%s/v1/buckets/ci-files/keys/prod.tfstate | grep unauthenticated", u.address()))
}

// killNode kills a node's process, and returns once the operator's host has received the resets of its connections.
func (d *deployment) killNode(n *host) {
	n.run("kill -KILL $(cat henge.pid)")
	if err := n.services["henge"].Err(); err == nil {
		d.t.Fatalf("the node on %s has exited by itself", n.name)
	}

	// Frames arrive in order, so this refusal follows the resets.
	if _, err := d.network.Dial(d.t.Context(), operatorNumber-1, "tcp", n.address()+":7420"); !errors.Is(err, syscall.ECONNREFUSED) {
		d.t.Fatalf("connect to the killed node: got %v, want a refusal", err)
	}
}

// setPeerLinks sets the state of the links between n and the other nodes. The operator's host still reaches all of them.
func (d *deployment) setPeerLinks(n *host, state link.State) {
	var peers []int
	for _, other := range d.nodes {
		if other != n {
			peers = append(peers, other.number-1)
		}
	}
	for _, pair := range link.Split([]int{n.number - 1}, peers) {
		must.Do(d.t, d.links.Set(pair, state))
	}
}

// newToolUser creates the buckets and the token, and initializes OpenTofu's backend.
func (d *deployment) newToolUser() *toolUser {
	u := &toolUser{host: d.operator}
	u.run(u.snippet("set up tools") + "\nprintf %s $CI_TOKEN > exported.token")
	token := u.readFile("exported.token")
	u.env = append(u.env, "CI_TOKEN="+token, "TF_HTTP_PASSWORD="+token,
		"SSL_CERT_FILE=/etc/nginx/site.pem", "CURL_CA_BUNDLE=/etc/nginx/site.pem", "CHECKPOINT_DISABLE=1", "TF_CLI_ARGS=-no-color")

	// A majority has committed the token, but the third node may not have learned of it yet.
	for _, n := range d.nodes {
		u.await(fmt.Sprintf("curl --cacert ca.pem -u ci:$CI_TOKEN https://%s:7420/v1/buckets/ci-files", n.address()))
	}

	u.writeFile(".curlrc", "silent\nshow-error\n") // the manual's --fail conflicts with the operator's fail-with-body
	u.writeFile("infra/main.tf", u.snippet("tofu backend")+tofuModule)
	u.run("tofu -chdir=infra init -input=false")
	return u
}

// snippet returns code from the manual, with the address of nginx.
func (u *toolUser) snippet(name string) string {
	return strings.ReplaceAll(manual(u.t, name), "henge.example.com", u.address())
}

// writeThroughEachNode writes with curl and then with OpenTofu. nginx chooses the nodes in turn, so consecutive uploads
// reach each of them, and the last one follows any that has failed.
func (u *toolUser) writeThroughEachNode() {
	u.t.Helper()
	for range 4 {
		// The file exceeds nginx's buffer for request bodies, so a second attempt must read it from a temporary file.
		u.uploads++
		var report strings.Builder
		for line := range 10_000 {
			fmt.Fprintf(&report, "%d,%d\n", u.uploads, line)
		}
		u.report = report.String()
		u.writeFile("report.csv", u.report)
		u.run(u.snippet("upload"))
	}

	for range 2 {
		u.applies++
		u.run(fmt.Sprint("tofu -chdir=infra apply -input=false -auto-approve -var round=", u.applies))
	}
}

// checkReads checks that each program reads the last write.
func (u *toolUser) checkReads() {
	u.t.Helper()
	download := strings.Replace(u.snippet("upload"), " -T report.csv", "", 1)
	for _, read := range []struct{ command, want string }{
		{download, u.report},
		{u.snippet("read at offset"), u.report[1000:1100]},
		{"tofu -chdir=infra output -raw round", fmt.Sprint(u.applies)},
	} {
		if got := must.Get(u.try(read.command))(u.t); got != read.want {
			u.t.Errorf("%s\nreturned %d bytes that begin with %.40q, want %d with %.40q", read.command, len(got), got, len(read.want), read.want)
		}
	}
}

// newRequests returns the lines that nginx has added to its access log since the last call.
func (u *toolUser) newRequests() string {
	lines := u.readFile("/var/log/nginx/access.log")[u.accessLogEnd:]
	u.accessLogEnd += len(lines)
	return lines
}
