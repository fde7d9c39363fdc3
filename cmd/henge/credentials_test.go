package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring/secret"
)

// runWithEnv is like tryRun, with further variables.
func (s testShell) runWithEnv(environ []string, in string, args ...string) commandResult {
	var out, errs bytes.Buffer
	code := run(s.t.Context(), args, stdio{in: strings.NewReader(in), out: &out, err: &errs}, append([]string{"HENGE_URL=" + s.url}, environ...))
	return commandResult{code: code, out: out.String(), err: errs.String()}
}

// writeTempFile writes a file in a new directory, and returns its path.
func writeTempFile(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	must.Do(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// optionsFor returns the client options of a command with the given connection flags, which writes its warnings to errs.
func optionsFor(t *testing.T, errs io.Writer, args ...string) client.Options {
	t.Helper()
	var f clusterFlags
	f.addFlags(&cobra.Command{})
	must.Do(t, f.cmd.Flags().Parse(args))
	f.cmd.SetContext(t.Context())

	var opts client.Options
	must.Do(t, f.applyCredentials(&opts))
	f.credentials.warn = (&app{std: stdio{err: errs}}).warn
	return opts
}

// A token file that has become useless keeps its token in force, even though the command also has the secret. The other
// files are still reloaded meanwhile.
func TestCredentials_KeepsPreviousToken(t *testing.T) {
	for name, damage := range map[string]func(path string) error{
		"empty":     func(path string) error { return os.Truncate(path, 0) },
		"two words": func(path string) error { return os.WriteFile(path, []byte("a b"), 0o600) },
		"missing":   os.Remove,
	} {
		tokenFile := writeTempFile(t, "token", "first\n")
		secretFile := writeTempFile(t, "secret", secret.New())
		opts := optionsFor(t, io.Discard, "--token-file", tokenFile, "--secret-file", secretFile)

		next := []byte(secret.New())
		must.Do(t, damage(tokenFile))
		must.Do(t, os.WriteFile(secretFile, next, 0o600))
		roots := opts.Reload(request.ErrUnauthenticated)
		if hasNewCA := roots.Equal(must.Get(secret.Parse(next))(t).Roots()); opts.TokenNow() != "first" || !hasNewCA {
			t.Errorf("%s: the token is %q, and the new CA is trusted: %t", name, opts.TokenNow(), hasNewCA)
		}

		must.Do(t, os.WriteFile(tokenFile, []byte("second\n"), 0o600))
		before := opts.TokenNow()
		opts.Reload(request.ErrUnauthenticated)
		if before != "first" || opts.TokenNow() != "second" {
			t.Errorf("%s: the token is %q before the next rejection and %q after it", name, before, opts.TokenNow())
		}
	}
}

// A CA file is read again after a rejection, unless it has no certificate.
func TestCredentials_ReloadsCA(t *testing.T) {
	first := must.Get(secret.Parse([]byte(secret.New())))(t)
	second := must.Get(secret.Parse([]byte(secret.New())))(t)
	file := writeTempFile(t, "ca.pem", string(first.Authorities()))
	opts := optionsFor(t, io.Discard, "--ca", file)

	must.Do(t, os.Truncate(file, 0))
	if !opts.Reload(io.EOF).Equal(first.Roots()) {
		t.Error("an empty file has replaced the CA")
	}
	must.Do(t, os.WriteFile(file, second.Authorities(), 0o600))
	if !opts.Reload(io.EOF).Equal(second.Roots()) {
		t.Error("the new CA has not replaced the old one")
	}
}

// A rejection that lasts is reported once for each version of the files.
func TestCredentials_WarnsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var errs strings.Builder
		file := writeTempFile(t, "token", "first")
		opts := optionsFor(t, &errs, "--token-file", file)
		reject := func(after time.Duration, want int) {
			t.Helper()
			time.Sleep(after)
			opts.Reload(request.ErrUnauthenticated)
			if got := strings.Count(errs.String(), "the command used --token-file "+file); got != want {
				t.Fatalf("got %d warnings, want %d: %s", got, want, &errs)
			}
		}

		reject(time.Hour, 0)
		reject(rejectionWarningDelay, 1)
		reject(time.Hour, 1)
		must.Do(t, os.WriteFile(file, []byte("second"), 0o600))
		reject(time.Hour, 1)
		reject(rejectionWarningDelay, 2)
	})
}

// The error of a rejected request names the credential that was used and where it was set, but never shows it.
func TestCredentials_NamedInErrors(t *testing.T) {
	s := startNode(t)
	root := strings.TrimSpace(s.run(exit.OK, "token", "create", "root", "--can", "admin").out)
	reader := strings.TrimSpace(s.run(exit.OK, "token", "create", "reader", "--bucket", "default", "--can", "read").out)
	s.run(exit.OK, "settings", "set", "anonymous=none", "--token", root)
	revoked := writeTempFile(t, "revoked.token", "henge_revoked")
	config := writeTempFile(t, "cli.yaml", "token-file: "+writeTempFile(t, "root.token", root))

	for name, tc := range map[string]struct {
		environ, flags []string
		code           exit.Code
		want           string
	}{
		"none":      {nil, nil, exit.Usage, "set HENGE_TOKEN_FILE or --token-file"},
		"flag":      {nil, []string{"--token-file", revoked}, exit.Usage, "the command used --token-file " + revoked + " (if"},
		"forbidden": {[]string{"HENGE_TOKEN=" + reader}, nil, exit.Usage, "the command used --token (HENGE_TOKEN)"},
		"overrides the secret": {
			[]string{"HENGE_TOKEN_FILE=" + revoked}, []string{"--secret-file", writeTempFile(t, "secret", secret.New())},
			exit.Usage, revoked + " (HENGE_TOKEN_FILE), which overrides --secret-file; unset it",
		},
		"two tokens": {
			[]string{"HENGE_TOKEN=" + reader}, []string{"--config", config},
			exit.OK, "root.token (" + config + ": token-file), and ignoring --token (HENGE_TOKEN)",
		},
	} {
		result := s.runWithEnv(tc.environ, "", append([]string{"put", "k", "v"}, tc.flags...)...)
		wantContains(t, name, result.err, tc.want)
		if result.code != tc.code || strings.Contains(result.err, root) || strings.Contains(result.err, reader) {
			t.Errorf("%s: exit code %d, want %d and no token in %q", name, result.code, tc.code, result.err)
		}
	}
}
