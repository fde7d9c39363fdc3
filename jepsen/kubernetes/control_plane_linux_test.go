//go:build long

package kubernetes

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/subprocess"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

const (
	// stepTimeout only ends a test that hangs. It is far longer than any step takes on a busy machine.
	stepTimeout = 5 * time.Minute

	gateway   = "10.88.0.1" // the test's address in the pod network, and the name server
	apiServer = "https://127.0.0.1:6443"
	apiToken  = "drill"
	corePath  = "/api/v1/namespaces/default/"
	machines  = 5
)

const kubeconfig = `
clusters: [{name: drill, cluster: {server: "` + apiServer + `", certificate-authority: certs/apiserver.crt}}]
users: [{name: drill, user: {token: ` + apiToken + `}}]
contexts: [{name: drill, context: {cluster: drill, user: drill}}]
current-context: drill`

const machineTemplate = `{
	"metadata": {"name": "machine-%[1]d", "labels": {"kubernetes.io/hostname": "machine-%[1]d", "topology.kubernetes.io/zone": "zone-%[2]d"}},
	"status": {"capacity": {"cpu": "4", "memory": "8Gi", "ephemeral-storage": "100Gi", "pods": "10"}, "conditions": [{"type": "Ready", "status": "True"}]}
}`

// controlPlane is a Kubernetes cluster without kubelets. Its files are in the working directory.
type controlPlane struct {
	t      *testing.T
	client *http.Client
}

// startControlPlane starts the control plane, and registers machines in three zones.
func startControlPlane(t *testing.T) *controlPlane {
	key := must.Get(rsa.GenerateKey(rand.Reader, 2048))(t)
	must.Do(t, os.WriteFile("account.key", pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}), 0o600))
	must.Do(t, os.WriteFile("tokens.csv", []byte(apiToken+",admin,1,system:masters\n"), 0o600))
	must.Do(t, os.WriteFile("kubeconfig", []byte(kubeconfig), 0o600))

	const etcd = "http://127.0.0.1:2379"
	startDaemon(t, "etcd", "--data-dir=etcd", "--unsafe-no-fsync", "--listen-client-urls="+etcd, "--advertise-client-urls="+etcd)
	startDaemon(t, "kube-apiserver", "--etcd-servers="+etcd, "--bind-address=127.0.0.1", "--advertise-address="+gateway, "--cert-dir=certs",
		"--token-auth-file=tokens.csv", "--authorization-mode=RBAC", "--service-cluster-ip-range=10.96.0.0/24",
		"--service-account-key-file=account.key", "--service-account-signing-key-file=account.key", "--service-account-issuer=https://kubernetes.default.svc",
		"--disable-admission-plugins=TaintNodesByCondition", "--feature-gates=PodTopologyLabelsAdmission=true")

	// The API server writes its certificate when it starts.
	c := &controlPlane{t: t}
	await(t, "the API server is ready", func() error {
		certificate, err := os.ReadFile("certs/apiserver.crt")
		if err != nil {
			return err
		}
		c.client = newTLSClient(certificate, "")
		return c.call(t.Context(), http.MethodGet, "/readyz", "", nil)
	})

	common := []string{"--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0"}
	startDaemon(t, "kube-scheduler", common...)
	startDaemon(t, "kube-controller-manager", append(common,
		"--controllers=statefulset,deployment,replicaset,endpointslice,disruption,job,serviceaccount,persistentvolume-binder,pvc-protection,ephemeral-volume,garbagecollector")...)
	for i := range machines {
		must.Do(t, c.call(t.Context(), http.MethodPost, "/api/v1/nodes", fmt.Sprintf(machineTemplate, i, i%3), nil))
	}

	// The scheduler now prefers one machine for all pods, so that only a required anti-affinity keeps them apart.
	c.kubectl("taint", "nodes", "--selector=kubernetes.io/hostname!=machine-0", "spare:PreferNoSchedule")

	await(t, "the controllers are running", func() error {
		return c.call(t.Context(), http.MethodGet, corePath+"serviceaccounts/default", "", nil)
	})
	c.kubectl("label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted")
	return c
}

// call sends a request to the API server, and decodes the response into result unless that is nil.
func (c *controlPlane) call(ctx context.Context, method, path, body string, result any) error {
	contentType := "application/json"
	if method == http.MethodPatch {
		contentType = "application/strategic-merge-patch+json"
	}
	response, err := send(ctx, c.client, method, apiServer+path, body, http.Header{"Authorization": {"Bearer " + apiToken}, "Content-Type": {contentType}})
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal([]byte(response), result)
}

// kubectl runs a command that must succeed, and returns its output.
func (c *controlPlane) kubectl(args ...string) string {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), stepTimeout)
	defer cancel()
	return must.Get(output(exec.CommandContext(ctx, "kubectl", append([]string{"--kubeconfig=kubeconfig", "--cache-dir=cache"}, args...)...)))(c.t)
}

// startDaemon runs a program until the test ends, and prints the end of its log if it has exited by then.
func startDaemon(t *testing.T, program string, args ...string) *subprocess.Child {
	child := must.Get(subprocess.Start(subprocess.Options{Path: program, Args: args, Log: program + ".log"}))(t)
	t.Cleanup(func() {
		if child.Exited() {
			t.Errorf("%s has exited:\n%s", program, subprocess.LastLines(program+".log", 10))
		}
		must.Do(t, child.Kill())
	})
	return child
}

// output runs a command, and returns its standard output. The error includes its standard error.
func output(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", strings.Join(cmd.Args, " "), err, out, &stderr)
	}
	return string(out), nil
}

// newTLSClient returns a client that trusts the given certificates. An empty serverName selects the host of each URL.
func newTLSClient(certificates []byte, serverName string) *http.Client {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(certificates)
	return &http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: serverName}}}
}

// send returns the body of a response, or an error unless its status is 2xx.
func send(ctx context.Context, client *http.Client, method, url, body string, header http.Header) (string, error) {
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	request.Header = header

	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close() //nolint:errcheck // read-only

	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s: %s: %s", method, url, response.Status, text)
	}
	return string(text), err
}

// await repeats a check until it returns nil.
func await(t *testing.T, what string, check func() error) {
	t.Helper()
	cluster.Eventually(t, stepTimeout, what, func() (bool, string) {
		err := check()
		return err == nil, fmt.Sprint(err)
	})
}

// pause waits, and reports whether ctx is still active.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
