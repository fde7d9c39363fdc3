package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/storage/clock"
)

// shopNode starts a node with the bucket carts, which has a change log, and the bucket notes, which has none.
func shopNode(t *testing.T) testShell {
	t.Helper()
	s := startNode(t)
	s.run(exit.OK, "bucket", "create", "carts", "--changes", "--owner", "shop")
	for i := range 20 {
		s.run(exit.OK, "put", fmt.Sprint("cart-", i), "empty", "--bucket", "carts")
	}
	s.run(exit.OK, "put", "config", `{"a":1}`, "--bucket", "notes", "--type", "application/json", "--meta", "by=me", "--ttl", "1h")
	notes := s.bucketClient("notes")
	absent, _ := notes.Get(t.Context(), "both", client.ReadOptions{})
	for _, sibling := range []string{"left", "right"} {
		must.Get(notes.Put(t.Context(), "both", []byte(sibling), client.WriteOptions{Context: absent.Context}))(t)
	}
	return s
}

func (s testShell) bucketClient(name string) *client.Bucket {
	c := must.Get(client.New(client.Options{URLs: []string{s.url}}))(s.t)
	s.t.Cleanup(func() { must.Do(s.t, c.Close()) })
	return c.Bucket(name)
}

// customNode starts a node whose HTTP requests pass through intercept, which calls next or responds itself.
func customNode(t *testing.T, o henge.Options, intercept func(w http.ResponseWriter, r *http.Request, next http.Handler)) testShell {
	t.Helper()
	n := must.Get(henge.OpenInMemory(t.Context(), o))(t)
	must.Do(t, n.Ready(t.Context()))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { intercept(w, r, n.Handler()) }))
	t.Cleanup(func() {
		server.Close()
		must.Do(t, n.Close())
	})
	return testShell{t: t, url: server.URL}
}

func (s testShell) wantValue(bucket, key, value string) {
	s.t.Helper()
	if got := s.run(exit.OK, "get", key, "--bucket", bucket).out; got != value {
		s.t.Errorf("%s/%s is %q, want %q", bucket, key, got, value)
	}
}

// runSuggested runs the first n commands that a message suggests.
func (s testShell) runSuggested(message string, n int) {
	s.t.Helper()
	commands := regexp.MustCompile(`(?m)(?:^  |: )henge ((?:settings|bucket|restore) .*)$`).FindAllStringSubmatch(message, n)
	if len(commands) < n {
		s.t.Fatalf("want %d commands in %q", n, message)
	}
	for _, command := range commands {
		s.run(exit.OK, must.ShellWords(command[1])...)
	}
}

func backupFiles(t *testing.T, dir, bucket string) []string {
	t.Helper()
	return must.Get(filepath.Glob(filepath.Join(dir, bucket, "*")))(t)
}

// With --bucket, verify judges only the files and the age of those buckets.
func TestBackup_VerifySubset(t *testing.T) {
	s := shopNode(t)
	dir := t.TempDir()
	s.run(exit.OK, "backup", dir, "--bucket", "carts")
	wantContains(t, "minutes", s.run(exit.OK, "backup", dir, "--bucket", "notes", "--keep", "6m").err, "6m means minutes", "180d")

	s.run(exit.OK, "backup", "verify", dir, "--bucket", "notes,carts", "--newest", "1h")
	wantContains(t, "too old", s.run(exit.Incomplete, "backup", "verify", dir, "--bucket", "notes,carts", "--newest", "1ns").err, "last backup of carts")
	s.run(exit.NotFound, "backup", "verify", dir, "--bucket", "orders")

	must.Do(t, os.Remove(backupFiles(t, dir, "carts")[0]))
	wantContains(t, "intact bucket", s.run(exit.OK, "backup", "verify", dir, "--bucket", "notes").out, "1 file verified")
	s.run(exit.Data, "backup", "verify", dir, "--bucket", "carts")
}

func TestBackup_RestoreIntoAnotherCluster(t *testing.T) {
	s, dir := shopNode(t), filepath.Join(t.TempDir(), "backup")
	wantContains(t, "first backup", s.run(exit.OK, "backup", dir).out, "carts: full backup, 20 keys", "notes: full backup, 2 keys", "henge bucket set notes --changes", "restore point 2")
	wantContains(t, "unchanged backup", s.run(exit.OK, "backup", dir).out, "carts: nothing has changed")
	beforeChanges := time.Now()
	s.run(exit.OK, "put", "cart-1", "two apples", "--bucket", "carts")
	s.run(exit.OK, "delete", "cart-2", "--bucket", "carts")
	wantContains(t, "incremental backup", s.run(exit.OK, "backup", dir).out, "carts: incremental backup, 2 keys", "notes: nothing has changed")
	if files := backupFiles(t, dir, "*"); len(files) != 4 {
		t.Errorf("got files %q, want a full backup of each bucket and one incremental backup", files)
	}
	wantContains(t, "verify", s.run(exit.OK, "backup", "verify", dir, "--newest", "1h").out, "4 files verified")
	partial := t.TempDir()
	s.run(exit.OK, "backup", partial, "--bucket", "notes")
	wantContains(t, "verify of one bucket", s.run(exit.Incomplete, "backup", "verify", partial, "--newest", "1h").err, "no complete backup of all buckets")

	to := startNode(t)
	to.run(exit.OK, "put", "cart-3", "kept", "--bucket", "carts")
	wantContains(t, "restore", to.run(exit.OK, "restore", dir).out, "carts, as of", "18 keys restored, 1 existing kept", "notes, as of", "2 keys restored")
	for key, value := range map[string]string{"cart-0": "empty", "cart-1": "two apples", "cart-3": "kept"} {
		to.wantValue("carts", key, value)
	}
	to.run(exit.NotFound, "get", "cart-2", "--bucket", "carts")
	wantContains(t, "siblings", to.run(exit.Conflict, "get", "both", "--bucket", "notes").err, "2")
	wantContains(t, "metadata", to.run(exit.OK, "get", "config", "--bucket", "notes", "--output", "json").out, `"a":1`, "application/json", `"by":"me"`, "expires_at")

	to.run(exit.OK, "restore", dir, "--bucket", "carts", "--prefix", "cart-3", "--replace")
	to.wantValue("carts", "cart-3", "empty")
	to.run(exit.OK, "restore", dir, "--bucket", "carts", "--as", "old", "--at", beforeChanges.UTC().Format(time.RFC3339Nano))
	to.wantValue("old", "cart-1", "empty")
	wantContains(t, "settings", to.run(exit.OK, "bucket", "show", "old").out, "shop")
}

type fastClock struct{ clock.System }

func (fastClock) Now() time.Time { return time.Now().Add(5 * time.Minute) }

// With a local clock five minutes behind the cluster's, no write is missing and restore points are in cluster time.
func TestBackup_SlowLocalClock(t *testing.T) {
	s := customNode(t, henge.Options{Seams: henge.Seams{Clock: fastClock{}}}, func(w http.ResponseWriter, r *http.Request, next http.Handler) { next.ServeHTTP(w, r) })
	dir := t.TempDir()
	s.run(exit.OK, "bucket", "create", "b", "--changes")
	s.run(exit.OK, "backup", dir, "--bucket", "b")
	var input strings.Builder
	for i := range 300 {
		fmt.Fprintf(&input, "{\"id\":%d}\n", i)
	}
	s.runStdin(exit.OK, input.String(), "import", "-", "--bucket", "b", "--key", "id")
	s.run(exit.OK, "backup", dir, "--bucket", "b")
	var restored struct {
		Records int
		Of      time.Time
	}
	if s.runJSON(&restored, "restore", dir, "--dry-run"); restored.Records != 300 || time.Until(restored.Of) < time.Minute {
		t.Errorf("got %+v, want 300 records and a time five minutes ahead", restored)
	}
}

func TestBackup_RenewedKey(t *testing.T) {
	s, dir := startNode(t), t.TempDir()
	s.run(exit.OK, "bucket", "create", "sessions", "--policy", "lww", "--changes")
	s.run(exit.OK, "put", "s", "alice", "--bucket", "sessions", "--ttl", "1h")
	s.run(exit.OK, "backup", dir)
	s.run(exit.OK, "backup", dir) // the first incremental backup re-reads recent keys, which would hide a missed renewal
	must.Get(s.bucketClient("sessions").Renew(t.Context(), "s", 48*time.Hour))(t)
	s.run(exit.OK, "backup", dir)
	s.run(exit.OK, "restore", dir, "--bucket", "sessions", "--as", "restored")
	if got := must.Get(s.bucketClient("restored").Get(t.Context(), "s", client.ReadOptions{}))(t).Siblings[0].Expires; time.Until(got) < 24*time.Hour {
		t.Errorf("the key expires at %v, as before its renewal", got)
	}
}

// Damaged files are reported and never restored. The next backup replaces them with full backups, and says why.
func TestBackup_DamagedFiles(t *testing.T) {
	s, dir := shopNode(t), t.TempDir()
	s.run(exit.OK, "backup", dir)
	must.Do(t, os.Remove(backupFiles(t, dir, "carts")[0]))
	must.Do(t, os.Truncate(backupFiles(t, dir, "notes")[0], 50))
	to := startNode(t)
	wantContains(t, "restore", to.run(exit.Data, "restore", dir).err, "bucket carts: ", "bucket notes: ")
	to.run(exit.NotFound, "bucket", "show", "carts")
	to.run(exit.NotFound, "bucket", "show", "notes")
	to.run(exit.Usage, "backup", dir) // another cluster

	next := s.run(exit.OK, "backup", dir).out
	wantContains(t, "restore", to.run(exit.OK, "restore", dir).out, "20 keys restored", "2 keys restored")
	wantContains(t, "next backup", next, "carts: full backup", "is missing", "notes: full backup", "has 50 bytes")
	wantContains(t, "verify", s.run(exit.Data, "backup", "verify", dir).err, "carts/", "is missing", "notes/", "has 50 bytes")
	if list := strings.Split(s.run(exit.OK, "backup", "list", dir).out, "\n"); !strings.Contains(list[1], "is missing") || strings.Contains(list[2], "damaged") {
		t.Errorf("want only the first restore point marked as damaged: %q", list)
	}
	must.Do(t, os.Remove(filepath.Join(dir, "backup.json")))
	wantContains(t, "no manifest", to.run(exit.Data, "restore", dir).err, "contains no backup")
}

// A backup removes what killed backups left, and nothing else.
func TestBackup_RemovesLeftovers(t *testing.T) {
	s, dir := startNode(t), t.TempDir()
	s.run(exit.OK, "backup", dir)
	stamp := time.Now().UTC().Format("20060102T150405.000Z")
	removed := map[string]bool{
		"default/" + stamp + "-all.gz.partial": true, "default/" + stamp + "-new.gz": true, "gone/" + stamp + "-all.gz.partial": true,
		"default/notes.txt": false, "default/video.partial": false, "default/" + stamp + "-all.gz.gpg": false,
		"default-copy/" + stamp + "-all.gz": false, "other/default/" + stamp + "-all.gz.partial": false, "README": false,
	}
	for name := range removed {
		must.Do(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		must.Do(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	s.run(exit.OK, "backup", dir)
	for name, want := range removed {
		if _, err := os.Stat(filepath.Join(dir, name)); os.IsNotExist(err) != want {
			t.Errorf("%s: removed is %t, want %t", name, !want, want)
		}
	}
	s.run(exit.OK, "backup", "verify", dir)
}

// A backup that starts while another is running fails, and does not disturb it.
func TestBackup_Concurrent(t *testing.T) {
	dir, second := t.TempDir(), make(chan commandResult, 1)
	start := make(chan testShell, 1)
	s := customNode(t, henge.Options{}, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if strings.HasSuffix(r.URL.Path, "/keys") { // the first backup is scanning
			select {
			case s := <-start:
				second <- s.tryRun("", "backup", dir)
			default:
			}
		}
		next.ServeHTTP(w, r)
	})
	start <- s
	s.run(exit.OK, "backup", dir)
	if r := <-second; r.code != exit.Incomplete || !strings.Contains(r.err, "another backup is running") {
		t.Errorf("second backup: %+v", r)
	}
	s.run(exit.OK, "backup", "verify", dir)
}

// --keep applies before the backup, so it frees space even if that then fails.
func TestBackup_KeepBeforeFailure(t *testing.T) {
	s := customNode(t, henge.Options{}, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.URL.Path == "/v1/buckets/broken/keys" {
			http.Error(w, "injected", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
	dir := t.TempDir()
	for i := range 4 {
		s.run(exit.OK, "put", "k", fmt.Sprint(i))
		s.run(exit.OK, "backup", dir)
	}
	s.run(exit.OK, "bucket", "create", "broken")
	s.run(exit.Incomplete, "backup", dir, "--keep", "1ns", "--extend-chain")
	if files := backupFiles(t, dir, "default"); len(files) != 1 {
		t.Errorf("got files %q, want only the newest", files)
	}
	wantContains(t, "list", s.run(exit.OK, "backup", "list", dir).out, "incomplete: lacks broken")
}

// Every time that backup, list, verify or restore prints selects the backup that it names.
func TestRestore_AtPrintedTime(t *testing.T) {
	s, dir := startNode(t), t.TempDir()
	timestamp := regexp.MustCompile(`\d{4}-?\d\d-?\d\d[T ]\d\d:?\d\d:?\d\d[.\d]*(Z|[+-]\d\d:\d\d)?`)
	printed := map[string]string{} // the value, by time
	for _, day := range []string{"monday", "tuesday"} {
		s.run(exit.OK, "put", "day", day)
		out := s.run(exit.OK, "backup", dir).out + s.run(exit.OK, "restore", dir, "--dry-run").out +
			s.run(exit.OK, "restore", dir, "--dry-run", "-o", "json").out + s.run(exit.OK, "backup", "verify", dir).out
		for _, at := range timestamp.FindAllString(out, -1) {
			printed[at] = day
		}
	}
	s.run(exit.OK, "bucket", "create", "younger")
	s.run(exit.OK, "put", "day", "wednesday")
	s.run(exit.OK, "backup", dir)
	for at, day := range printed {
		wantContains(t, "restore at "+at, s.run(exit.OK, "restore", dir, "--at", at, "--replace").err, "skipping bucket younger")
		s.wantValue("default", "day", day)
	}
	listed := timestamp.FindAllString(s.run(exit.OK, "backup", "list", dir).out, -1)
	if len(listed) != 3 || printed[listed[0]] != "monday" || printed[listed[1]] != "tuesday" {
		t.Errorf("listed %q, printed %q", listed, printed)
	}
	s.run(exit.Incomplete, "restore", dir, "--at", listed[0], "--bucket", "younger")
	s.run(exit.Incomplete, "restore", dir, "--at", "2020-01-01T00:00:00Z")
	s.run(exit.Usage, "restore", dir, "--at", "yesterday")
}

func TestRestore_DroppedBucket(t *testing.T) {
	s, dir := shopNode(t), t.TempDir()
	s.run(exit.OK, "backup", dir)
	s.run(exit.OK, "bucket", "drop", "carts", "--yes")
	s.run(exit.OK, "backup", dir)
	wantContains(t, "list", s.run(exit.OK, "backup", "list", dir).out, "carts dropped")
	to := startNode(t)
	notice := to.run(exit.OK, "restore", dir).err
	to.run(exit.NotFound, "bucket", "show", "carts")
	to.runSuggested(notice, 1)
	to.wantValue("carts", "cart-0", "empty")
	s.run(exit.OK, "backup", dir, "--keep", "1ns")
	wantContains(t, "after pruning", to.run(exit.Incomplete, "restore", dir, "--bucket", "carts").err, "not in the backup")
}

// After a mistaken drop the application recreates the bucket and a scheduled backup runs. The printed commands lead
// back to the original keys and settings.
func TestRestore_RecreatedBucket(t *testing.T) {
	s, dir := startNode(t), t.TempDir()
	s.run(exit.OK, "bucket", "create", "carts", "--policy", "merge", "--ttl", "720h")
	s.run(exit.OK, "merge", "alice", "--bucket", "carts", "--inc", "apples=1")
	s.run(exit.OK, "backup", dir)
	s.run(exit.OK, "bucket", "drop", "carts", "--yes")
	wantContains(t, "put", s.run(exit.NotFound, "put", "bob", "{}", "--bucket", "carts").err, "was dropped", "henge bucket create carts")
	s.run(exit.OK, "bucket", "create", "carts")
	s.run(exit.OK, "put", "bob", "{}", "--bucket", "carts")
	s.run(exit.Conflict, "restore", dir)
	s.run(exit.NotFound, "get", "alice", "--bucket", "carts")

	wantContains(t, "backup", s.run(exit.OK, "backup", dir).err, "carts was dropped and recreated")
	wantContains(t, "list", s.run(exit.OK, "backup", "list", dir).out, "carts recreated")
	at := regexp.MustCompile(`dropped and recreated.* --at (\S+)`).FindStringSubmatch(s.run(exit.OK, "restore", dir).err)[1]
	refusal := s.run(exit.Conflict, "restore", dir, "--bucket", "carts", "--at", at).err
	wantContains(t, "refusal", refusal, "has policy siblings, but its backup has merge", "auto_buckets=off")
	s.runSuggested(refusal, 5)
	for _, bucket := range []string{"carts", "carts-restored"} {
		wantContains(t, "settings", s.run(exit.OK, "bucket", "show", bucket).out, "merge", "720h")
		s.wantValue(bucket, "alice", `{"apples":1}`)
	}
	s.run(exit.OK, "bucket", "create", "plain")
	s.run(exit.OK, "restore", dir, "--bucket", "carts", "--as", "plain", "--at", at, "--ignore-policy")
	s.wantValue("plain", "alice", `{"apples":1}`)
}

// Restore applies the backup's settings to a bucket that has the defaults, but keeps settings that somebody chose.
func TestRestore_ExistingBucketSettings(t *testing.T) {
	s, dir := startNode(t), t.TempDir()
	s.run(exit.OK, "bucket", "create", "b", "--ttl", "24h", "--require-context", "--sync=false")
	s.run(exit.OK, "backup", dir)
	s.run(exit.OK, "bucket", "drop", "b", "--yes")
	s.run(exit.OK, "bucket", "create", "b")
	s.run(exit.OK, "restore", dir)
	wantContains(t, "defaults", s.run(exit.OK, "bucket", "show", "b").out, "24h", "required")

	s.run(exit.OK, "bucket", "set", "b", "--ttl", "7h", "--require-context=false", "--sync", "--owner", "me")
	warning := s.run(exit.OK, "restore", dir).err
	wantContains(t, "configured", s.run(exit.OK, "bucket", "show", "b").out, "7h")
	s.runSuggested(warning, 1)
	if again := s.run(exit.OK, "restore", dir).err; again != "" {
		t.Errorf("the suggested command left differences: %s", again)
	}
}

func TestRestore_LowersQuorums(t *testing.T) {
	s, dir := startNode(t), t.TempDir()
	s.run(exit.OK, "put", "k", "v", "--bucket", "b")
	s.run(exit.OK, "bucket", "set", "b", "--w", "3")
	s.run(exit.OK, "backup", dir)
	s.run(exit.OK, "restore", dir, "--bucket", "b", "--as", "w3")
	s.run(exit.OK, "bucket", "set", "b", "--r", "2")
	s.run(exit.OK, "backup", dir)
	to := startNode(t)
	wantContains(t, "restore", to.run(exit.OK, "restore", dir).err, "lowering r from 2 to 1", "lowering w from 3 to 1")
	to.wantValue("b", "k", "v")
}

func TestRestore_Tokens(t *testing.T) {
	s, dir := startNode(t), t.TempDir()
	createToken := func(name string, args ...string) string {
		file := filepath.Join(t.TempDir(), name)
		must.Do(t, os.WriteFile(file, []byte(s.run(exit.OK, append([]string{"token", "create", name}, args...)...).out), 0o600))
		return file
	}
	root, app := createToken("root", "--can", "admin"), createToken("app", "--bucket", "default", "--can", "read,list")
	s.run(exit.OK, "put", "k", "v")
	s.run(exit.OK, "settings", "set", "anonymous=none", "--token-file", root)
	s.run(exit.OK, "backup", dir, "--token-file", root)
	to := startNode(t)
	wantContains(t, "without --tokens", to.run(exit.OK, "restore", dir).err, "2 tokens", "--tokens")
	if list := to.run(exit.OK, "token", "list").out; strings.Contains(list, "app") {
		t.Errorf("tokens were restored without --tokens: %s", list)
	}
	r := to.run(exit.OK, "restore", dir, "--tokens")
	wantContains(t, "with --tokens", r.out+r.err, "2 restored", "tokens revoked since")
	to.run(exit.OK, "settings", "set", "anonymous=none", "--token-file", root)
	to.run(exit.OK, "get", "k", "--token-file", app)
	to.run(exit.Usage, "put", "k", "w", "--token-file", app)
	to.run(exit.OK, "settings", "set", "anonymous=all", "--token-file", root)
	wantContains(t, "repeated", to.run(exit.OK, "restore", dir, "--tokens").out, "2 already present")
	to.run(exit.OK, "token", "rotate", "app")
	wantContains(t, "conflict", to.run(exit.Incomplete, "restore", dir, "--tokens").err, "henge token revoke app")

	manifest := string(must.Get(os.ReadFile(filepath.Join(dir, "backup.json")))(t))
	if strings.Contains(manifest, strings.TrimSpace(string(must.Get(os.ReadFile(app))(t)))) {
		t.Error("the manifest contains a token's secret")
	}
	if out := s.run(exit.OK, "backup", "verify", dir, "-o", "json").out; strings.Contains(out, `"hash"`) {
		t.Errorf("verify prints token hashes: %s", out)
	}
	limited := t.TempDir()
	wantContains(t, "without admin", s.run(exit.OK, "backup", limited, "--token-file", app).err, "tokens are not backed up")
	to.run(exit.Usage, "restore", limited, "--tokens")
}

// The fixture was written by release 0.3.0. It has two backups, between which keys changed and drafts was dropped.
func TestBackup_ReleasedDirectory(t *testing.T) {
	s, dir := startNode(t), t.TempDir()
	must.Do(t, os.CopyFS(dir, os.DirFS(filepath.Join("testdata", "backup-0.3.0"))))
	wantContains(t, "verify", s.run(exit.OK, "backup", "verify", dir).out, "6 files verified")
	var list struct {
		Points []struct{ Began string } `json:"restore_points"`
	}
	if s.runJSON(&list, "backup", "list", dir); len(list.Points) != 2 {
		t.Fatalf("got restore points %v, want 2", list.Points)
	}
	s.run(exit.OK, "restore", dir, "--at", list.Points[1].Began)
	s.wantValue("orders", "order-1", "second")
	s.wantValue("sessions", "s1", "alice")
	s.run(exit.NotFound, "get", "order-2", "--bucket", "orders")
	s.run(exit.NotFound, "bucket", "show", "drafts")
	wantContains(t, "settings", s.run(exit.OK, "bucket", "show", "sessions").out, "lww", "24h")

	s.run(exit.OK, "put", "order-1", "third", "--bucket", "orders")
	s.run(exit.OK, "backup", dir, "--force")
	s.run(exit.OK, "backup", "verify", dir)
	to := startNode(t)
	to.run(exit.OK, "restore", dir, "--at", list.Points[0].Began)
	to.wantValue("orders", "order-1", "first 1")
	to.wantValue("default", "day", "monday")
	to.wantValue("drafts", "d1", `{"n":2}`)
	to.run(exit.OK, "restore", dir, "--replace")
	to.wantValue("orders", "order-1", "third")
}

// backUp takes a backup and returns its restore point.
func (s testShell) backUp(args ...string) string {
	s.t.Helper()
	words := strings.Fields(s.run(exit.OK, append([]string{"backup"}, args...)...).out)
	return words[len(words)-1]
}

// The name of a remote location never becomes a local directory.
func TestBackup_RejectsRemoteLocations(t *testing.T) {
	s, dir := startNode(t), t.TempDir()
	t.Chdir(dir)
	for _, location := range []string{"s3:/backups", "gs://backups/shop", s.url + "/shop", "remote:backups/shop", "me@nas:/backups", "-", ""} {
		s.run(exit.Usage, "backup", location)
		s.run(exit.Usage, "backup", "list", location)
		s.run(exit.Usage, "backup", "verify", location)
		s.run(exit.Usage, "restore", location)
	}
	s.run(exit.Usage, "backup", "backups/shop", "--s3-endpoint", s.url)
	if entries := must.Get(os.ReadDir(dir))(t); len(entries) > 0 {
		t.Errorf("created %v", entries)
	}

	local := []string{"shop"}
	if runtime.GOOS != "windows" { // where file names cannot contain a colon
		local = append(local, "./remote:shop", "shop-2026-12-20T18:00")
	}
	for _, location := range local {
		wantContains(t, "backup", s.run(exit.OK, "backup", location).out, filepath.Join(dir, location))
		wantContains(t, "verify", s.run(exit.OK, "backup", "verify", location).out, filepath.Join(dir, location))
	}
}

// If a copy replaces the manifest, the files of the earlier restore points are reported.
func TestBackup_ReportsUnlistedFiles(t *testing.T) {
	s, dir := startNode(t), t.TempDir()
	s.backUp(dir)
	if notices := s.run(exit.OK, "backup", "verify", dir).err; notices != "" {
		t.Errorf("got notices for an intact directory: %s", notices)
	}

	omitted := filepath.Base(backupFiles(t, dir, "default")[0])
	must.Do(t, os.Remove(filepath.Join(dir, "backup.json")))
	wantContains(t, "no manifest", s.run(exit.Data, "backup", "verify", dir).err, omitted)
	for _, args := range [][]string{{"backup", dir}, {"backup", "list", dir}, {"backup", "verify", dir}} {
		wantContains(t, args[1], s.run(exit.OK, args...).err, "omits 1 data file", omitted)
	}
}

// After a catch-up both clusters have the same keys, including siblings and a bucket that was created in between.
func TestRestore_CatchUp(t *testing.T) {
	s, to, dir := shopNode(t), startNode(t), t.TempDir()
	s.run(exit.OK, "put", "k", "v", "--bucket", "drafts")
	first := s.backUp(dir)
	to.run(exit.OK, "restore", dir, "--at", first)

	s.run(exit.OK, "delete", "cart-2", "--bucket", "carts")
	s.run(exit.OK, "put", "both", "resolved", "--bucket", "notes")
	s.run(exit.OK, "put", "k", "v", "--bucket", "orders")
	s.run(exit.OK, "bucket", "drop", "drafts", "--yes")
	second := s.backUp(dir, "--extend-chain")

	to.run(exit.Usage, "restore", dir, "--catch-up-from", "")
	to.run(exit.OK, "restore", dir, "--catch-up-from", first, "--dry-run")
	to.wantValue("carts", "cart-2", "empty")

	wantContains(t, "the newest point", to.run(exit.Incomplete, "restore", dir, "--catch-up-from", second).err, "would skip changes")

	for _, flag := range []string{"--catch-up", "--catch-up-from=" + first} {
		r := to.run(exit.OK, "restore", dir, flag)
		wantContains(t, flag, r.out+r.err, "1 change applied", "henge bucket drop drafts")
	}
	for _, bucket := range []string{"carts", "notes", "orders"} {
		export := func(s testShell) []string {
			return slices.Sorted(strings.Lines(s.run(exit.OK, "export", "--bucket", bucket).out))
		}
		if got, want := export(to), export(s); !slices.Equal(got, want) {
			t.Errorf("%s has %q, want %q", bucket, got, want)
		}
	}
}
