//go:build unix && long

package drill

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// credentialDrill runs three nodes from one directory. Package cluster cannot, because it neither changes a node's flags
// on restart nor trusts a certificate of the operator's.
type credentialDrill struct {
	t       *testing.T
	dir     string
	network cluster.Network
	stop    [clusterSize]func()
}

func startCredentialDrill(t *testing.T) *credentialDrill {
	t.Helper()
	must.SkipUnlessLong(t)
	t.Parallel()
	return &credentialDrill{t: t, dir: t.TempDir(), network: must.Get(cluster.Loopback(t.Context(), clusterSize))(t)}
}

func (d *credentialDrill) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, cluster.Built(d.t), args...)
	cmd.Dir, cmd.Env = d.dir, []string{}
	return cmd
}

// start starts or restarts a node with additional flags.
func (d *credentialDrill) start(i int, flags string) {
	if d.stop[i] != nil {
		d.stop[i]()
	}
	line := fmt.Sprintf("serve --data n%d --name n%[1]d --partitions 32 --expect 3 --stop-at-eof --http %s --rpc %s --gossip %s --join %s %s", i+1,
		d.network.Address(i, cluster.HTTP), d.network.Address(i, cluster.RPC), d.network.Address(i, cluster.Gossip), d.network.Address(0, cluster.Gossip), flags)
	cmd := d.command(d.t.Context(), strings.Fields(line)...)
	must.Get(cmd.StdinPipe())(d.t) // closes when this process exits, which stops the node
	must.Do(d.t, cmd.Start())
	d.stop[i] = sync.OnceFunc(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // the end of the test may have killed it
		_ = cmd.Wait()
	})
	d.t.Cleanup(d.stop[i])
}

// await runs a henge command until its output matches the pattern, and returns the match.
func (d *credentialDrill) await(line, pattern string) (match string) {
	d.t.Helper()
	for deadline := time.Now().Add(statusTimeout); ; time.Sleep(2 * statusPollInterval) {
		out, _ := d.command(d.t.Context(), strings.Fields(line)...).CombinedOutput() // errors are among the expected output
		if match = regexp.MustCompile(pattern).FindString(strings.Join(strings.Fields(string(out)), " ")); match != "" {
			return match
		}
		if time.Now().After(deadline) {
			d.t.Fatalf("henge %s does not print %q:\n%s", line, pattern, out)
		}
	}
}

// save writes the standard output of a henge command to a file.
func (d *credentialDrill) save(line, file string) {
	d.t.Helper()
	var stderr strings.Builder
	cmd := d.command(d.t.Context(), strings.Fields(line)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		d.t.Fatalf("henge %s: %v\n%s", line, err, &stderr)
	}
	d.write(file, out)
}

func (d *credentialDrill) write(file string, content []byte) {
	must.Do(d.t, os.WriteFile(filepath.Join(d.dir, file), content, 0o600))
}

// issueCertificate writes a self-signed certificate, which clients also use as their CA.
func (d *credentialDrill) issueCertificate(age, remaining time.Duration) {
	key := must.Get(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(d.t)
	template := &x509.Certificate{NotBefore: time.Now().Add(-age), NotAfter: time.Now().Add(remaining), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	d.write("key.pem", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must.Get(x509.MarshalPKCS8PrivateKey(key))(d.t)}))
	d.write("cert.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: must.Get(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))(d.t)}))
}

// noAdvice matches a healthy status: the member table follows the verdict, with at most hostDiskAdvice in between.
var noAdvice = `Any node may be switched off\.( - ` + hostDiskAdvice.String() + `)* NAME`

// The status names the remedy both before a certificate expires and afterwards, and the remedy needs no restart.
func TestCredentials_ExpiringCertificate(t *testing.T) {
	d := startCredentialDrill(t)
	d.issueCertificate(77*24*time.Hour, 13*24*time.Hour)
	for i := range clusterSize {
		d.start(i, "--tls-cert cert.pem --tls-key key.pem")
	}
	status := "status --ca cert.pem --url https://" + d.network.Address(0, cluster.HTTP)
	d.await(status, "n1, n2, n3: the TLS certificate cert.pem expires in 13 days.* Replace the files of --tls-cert and --tls-key")
	d.issueCertificate(time.Hour, -time.Minute)
	d.await(status, "certificate has expired.* replace the files of --tls-cert and --tls-key")
	d.issueCertificate(time.Hour, 24*time.Hour) // short-lived, but new
	d.await(status, noAdvice)
}

// The status explains how to regain access to a cluster without a secret, and later how to renew the new token.
func TestCredentials_LostAdminToken(t *testing.T) {
	d := startCredentialDrill(t)
	for i := range clusterSize {
		d.start(i, "")
	}
	plain := " --url http://" + d.network.Address(0, cluster.HTTP)
	d.await("status"+plain, noAdvice)
	d.save("token create root --can admin"+plain, "root.token")
	d.await("settings set anonymous=none --token-file root.token"+plain, "anonymous")
	must.Do(t, os.Remove(filepath.Join(d.dir, "root.token")))

	d.await("status"+plain, "HENGE_TOKEN_FILE")
	help := d.await("status"+plain, "token --help")
	d.await(help, "restart one node with a temporary --secret-file")
	d.save(d.await(help, "secret new"), "recovery.secret")
	create := strings.Replace(d.await(help, "token create NAME --can admin"), "NAME", "rescue", 1)
	d.start(0, "--secret-file recovery.secret "+d.await(help, "--insecure"))
	secured := " --pinned --secret-file recovery.secret --url https://" + d.network.Address(0, cluster.HTTP)
	d.await("status"+secured, "All keys can be read and written")
	d.save(create+secured, "rescue.token")
	d.start(0, "")
	admin := plain + " --token-file rescue.token"
	d.await("status"+admin, noAdvice)

	// The lifetime of an imported token is unknown, so it is reported at once.
	d.save("token create till --can metrics --ttl 1h"+admin, "till.token")
	d.await("status"+admin, noAdvice)
	d.await("backup backups"+admin, "restore point")
	d.await("token revoke till"+admin, "revoked")
	d.await("restore backups --tokens"+admin, "token")
	d.save(d.await("status"+admin, `token rotate till --ttl \S+ --overlap \S+`)+admin, "till.token")
	d.await("status"+admin, noAdvice)
}
