//go:build unix

package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/ring/secret"
)

// secretRotation has the code blocks of "Rotate the secret" in the manual.
type secretRotation struct{ generate, add, exportCA, promote, prune, check string }

// loadSecretRotation returns the manual's commands for the given secret file. They write the CA to henge.pem.
func loadSecretRotation(t *testing.T, secretFile string) secretRotation {
	t.Helper()
	_, section, _ := strings.Cut(readManualPage(t, "security.md"), "## Rotate the secret")
	section = strings.NewReplacer("/etc/henge/secret", secretFile, "/etc/nginx/", "", "nginx -s reload", "").Replace(section)

	var blocks []string
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, block[1])
	}
	if len(blocks) != 6 {
		t.Fatalf("the section has %d code blocks, want 6", len(blocks))
	}
	return secretRotation{blocks[0], blocks[1], blocks[2], blocks[3], blocks[4], blocks[5]}
}

// tokenCommandOf returns the line of the manual's page on security that contains the given words.
func tokenCommandOf(t *testing.T, words string) string {
	t.Helper()
	line := regexp.MustCompile(`(?m)^.*henge token ` + words + ` .*$`).FindString(readManualPage(t, "security.md"))
	if line == "" {
		t.Fatalf("security.md has no command with %q", words)
	}
	return line
}

// After each of the manual's steps, the file has the right secrets in the right order, whatever its form was. It is still
// the same file, with its mode and comments.
func TestManual_RotatesEveryFormOfSecretFile(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Parallel()

	const comment = "# managed by Ansible"
	old := secret.New()
	littleEndian := encodeUTF16(comment + "\r\n" + old)
	for name, text := range map[string]string{
		"plain":                 old + "\n",
		"no final newline":      old,
		"comment first":         comment + "\n" + old + "\n",
		"comment last":          old + "\n" + comment,
		"secret in a comment":   "# " + secret.New() + "\n" + old + "\n",
		"blank lines, spaces":   "\n\n \t" + old + "  \n\n",
		"upper case":            strings.ToUpper(old) + "\n",
		"twice":                 old + "\n" + old + "\n",
		"CRLF":                  comment + "\r\n" + old + "\r\n",
		"byte order mark":       "\xef\xbb\xbf" + old + "\n",
		"UTF-16, little-endian": littleEndian,
		"UTF-16, big-endian":    "\xfe\xff\x00" + littleEndian[2:len(littleEndian)-1],
	} {
		t.Run(name, func(t *testing.T) {
			s := newBashShell(t)
			file := writeTempFile(t, "target", text)
			must.Do(t, os.Chmod(file, 0o640))
			must.Do(t, os.Symlink(file, filepath.Join(s.dir, "secret")))
			before := must.Get(os.Stat(file))(t)

			steps := loadSecretRotation(t, "secret")
			wantSecrets := func(step string, secrets ...string) {
				t.Helper()
				s.run(exit.OK, step)
				s.run(exit.OK, steps.exportCA)
				want := must.Get(secret.Parse([]byte(strings.Join(secrets, "\n"))))(t).Authorities()
				if got := s.run(exit.OK, "cat henge.pem").out; got != string(want) {
					t.Fatalf("the file has the wrong secrets after %s", step)
				}
			}

			s.run(exit.OK, steps.generate)
			next := s.run(exit.OK, "cat secret.new").out
			wantSecrets(steps.add, old, next)
			s.run(1, steps.generate) // must not replace the secret that is being introduced
			s.run(1, steps.check)
			wantSecrets(steps.promote, next, old)
			wantSecrets(steps.prune, next)
			s.run(exit.OK, steps.check)

			after := must.Get(os.Stat(filepath.Join(s.dir, "secret")))(t)
			if !os.SameFile(before, after) || after.Mode() != before.Mode() {
				t.Error("the file has been replaced, or has another mode")
			}
			if strings.Contains(strings.ReplaceAll(text, "\x00", ""), comment) {
				wantContains(t, "the file", s.run(exit.OK, "cat secret").out, comment)
			}
			if got := s.run(exit.OK, "ls").out; got != "henge.pem\nsecret\n" {
				t.Errorf("the directory has %q", got)
			}
		})
	}
}

// The manual's commands rotate the very token with which they authenticate. One that fails leaves the old token, and no
// other user can read the files.
func TestManual_TokenCommandsKeepCredential(t *testing.T) {
	t.Parallel()
	s := newBashShell(t, "HENGE_URL="+startNode(t).url)
	run := func(want exit.Code, command string) { t.Helper(); s.run(want, "umask 022; "+command) }

	run(exit.OK, tokenCommandOf(t, "create root"))
	s.env = append(s.env, "HENGE_TOKEN_FILE=root.token")
	run(exit.OK, "henge settings set anonymous=none")
	run(exit.OK, tokenCommandOf(t, "create web"))

	// The last admin token of a cluster without a secret must not expire.
	rotate := tokenCommandOf(t, "rotate web")
	run(exit.OK, strings.NewReplacer("web", "root", " --ttl 90d", "").Replace(rotate))
	run(exit.OK, rotate)

	before := s.run(exit.OK, "cat root.token web.token").out
	run(exit.Conflict, tokenCommandOf(t, "create root"))
	run(exit.Conflict, tokenCommandOf(t, "create web"))
	run(exit.Usage, "export HENGE_TOKEN_FILE=; "+rotate)
	if after := s.run(exit.OK, "cat root.token web.token").out; after != before {
		t.Error("a failed command has changed a token file")
	}

	run(exit.OK, "henge token list; henge put k v -b carts --token-file web.token")
	for _, name := range []string{"root.token", "web.token"} {
		if mode := must.Get(os.Stat(filepath.Join(s.dir, name)))(t).Mode(); mode != 0o600 {
			t.Errorf("%s has the mode %v", name, mode)
		}
	}
}

// backgroundCommand is a command that runs during a drill.
type backgroundCommand struct {
	t        *testing.T
	line     string
	cmd      *exec.Cmd
	in       io.Closer
	out, err lockedBuffer
}

func (s *bashShell) start(line string) *backgroundCommand {
	b := &backgroundCommand{t: s.t, line: line, cmd: s.command("exec " + line)}
	b.cmd.Stdout, b.cmd.Stderr = &b.out, &b.err
	b.in = must.Get(b.cmd.StdinPipe())(s.t)
	must.Do(s.t, b.cmd.Start())
	s.t.Cleanup(func() { _ = b.cmd.Wait() }) // the end of the test's context has killed it, unless it had been waited for
	return b
}

// await waits until the command has printed text the given number of times.
func (b *backgroundCommand) await(text string, count int) {
	b.t.Helper()
	cluster.Eventually(b.t, e2eTimeout, fmt.Sprintf("%q from %s", text, b.line), func() (bool, string) {
		return strings.Count(b.out.String()+b.err.String(), text) >= count, b.err.String()
	})
}

// startWriter puts new keys into the bucket carts, each with a new command. stop returns those that were acknowledged.
func startWriter(s *bashShell) (stop func() []string) {
	ctx, cancel := context.WithCancel(s.t.Context())
	result := make(chan []string, 1)
	go func() {
		var keys []string
		for i := 0; ctx.Err() == nil; i++ {
			key := fmt.Sprintf("key-%05d", i)
			if run(ctx, []string{"put", key, "v", "--bucket", "carts"}, stdio{out: io.Discard, err: io.Discard}, s.env) == exit.OK {
				keys = append(keys, key)
			}
			time.Sleep(100 * time.Millisecond)
		}
		result <- keys
	}()
	return func() []string {
		cancel()
		return <-result
	}
}

// The secret and then a token are rotated as the manual prints it, under a scheduled backup, watches and locks. The
// backups continue and restore every key, the watches miss no change, the locks are kept, and the old credentials are
// rejected afterwards. A watch that cannot read its secret again says so.
func TestRotation_CommandsKeepRunning(t *testing.T) {
	t.Parallel()
	const lockTTL = 10 * time.Second
	c, s, secretFile := startSecuredCluster(t, 3)
	steps := loadSecretRotation(t, secretFile)
	s.run(exit.OK, steps.exportCA)
	s.run(exit.OK, `henge bucket create carts --changes
		henge token create web --bucket carts --can read,write,watch > web.token
		cp web.token old.token
		cp "$HENGE_SECRET_FILE" old.secret`)
	asClient := &bashShell{t: t, dir: s.dir, env: append(slices.Clone(s.env), "HENGE_SECRET_FILE=", "HENGE_CA=henge.pem", "HENGE_TOKEN_FILE=web.token")}
	for _, n := range c.Nodes() {
		cluster.Eventually(t, e2eTimeout, "the token on "+n.Name, func() (bool, string) {
			result := asClient.tryRun("henge put start v -b carts --pinned --url " + n.URL)
			return result.code == exit.OK, result.err
		})
	}

	backup := s.start("henge backup backups --every 2s")
	backup.await("saved in", 1)
	piped := s.start(`henge watch carts --since start --secret-file <(cat old.secret)`)
	piped.await("new changes follow", 1)
	var watches, locks []*backgroundCommand
	for i, s := range []*bashShell{s, asClient} {
		watches = append(watches, s.start("henge watch carts --since start"))
		watches[i].await("new changes follow", 1)
		locks = append(locks, s.start(fmt.Sprintf("henge lock job-%d -b carts --ttl %v -- sh -c 'echo locked; cat'", i, lockTTL)))
		locks[i].await("locked", 1)
	}
	stopWriter := startWriter(s)

	s.run(exit.OK, steps.generate)
	for i, step := range []string{steps.add, steps.promote, steps.prune} {
		s.run(exit.OK, step)
		for _, n := range c.Nodes() {
			cluster.Eventually(t, e2eTimeout, "a reload on "+n.Name, func() (bool, string) {
				return strings.Count(string(must.Get(os.ReadFile(n.Log))(t)), "reloaded secret file") > i, ""
			})
		}
		if step != steps.promote {
			s.run(exit.OK, steps.exportCA)
		}
	}
	s.run(exit.OK, steps.check)

	// The second rotation ends the overlap of the secret in use, which would otherwise last a day.
	for range 2 {
		s.run(exit.OK, tokenCommandOf(t, "rotate web"))
	}
	for _, n := range c.Nodes() {
		onNode := "henge get start -b carts --ca henge.pem --pinned --url " + n.URL
		wantContains(t, "old secret", s.run(exit.Usage, onNode+" --secret-file old.secret").err, "is required, but")
		cluster.Eventually(t, e2eTimeout, "the end of the overlap on "+n.Name, func() (bool, string) {
			result := s.tryRun(onNode + " --token-file old.token")
			return strings.Contains(result.err, "the token is unknown"), result.err
		})
	}

	// A lease that was not renewed with the new credentials has expired after this time.
	time.Sleep(lockTTL)
	keys := stopWriter()
	s.run(exit.OK, "henge put end v -b carts")
	keys = append(keys, "end")

	for i, lock := range locks {
		s.run(exit.Conflict, fmt.Sprintf("henge lock job-%d -b carts --wait 0 -- true", i))
		must.Do(t, lock.in.Close())
		if err := lock.cmd.Wait(); err != nil || strings.Contains(lock.err.String(), "henge:") {
			t.Errorf("%s: %v\n%s", lock.line, err, &lock.err)
		}
	}

	for _, watch := range watches {
		for _, key := range keys {
			watch.await(" "+key+" changed", 1)
		}
		wantOmits(t, watch.line, watch.err.String(), "no credential file")
	}
	piped.await("/dev/fd/", 1) // in its warning or its error

	// The first of these backups may have begun before the last put.
	backup.await("saved in", strings.Count(backup.out.String(), "saved in")+2)
	target := startNode(t)
	target.run(exit.OK, "restore", filepath.Join(s.dir, "backups"))
	restored := target.run(exit.OK, "keys", "--bucket", "carts").out
	for _, key := range keys {
		if !strings.Contains(restored, key+"\n") {
			t.Errorf("the backup lacks %s", key)
		}
	}
	t.Logf("%d keys, %d backups; the scheduled backup printed %q, and the watch with a pipe %q",
		len(keys), strings.Count(backup.out.String(), "saved in"), &backup.err, &piped.err)
}
