package main

import (
	"bufio"
	"fmt"
	"net"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

// A Redis hash with a binary field is still a hash after export and import, and after a full and an incremental backup.
func TestBackup_KeepsRedisHash(t *testing.T) {
	node := must.Get(henge.OpenInMemory(t.Context(), henge.Options{Redis: "127.0.0.1:0"}))(t)
	t.Cleanup(func() { must.Do(t, node.Close()) })
	must.Do(t, node.Ready(t.Context()))
	server := httptest.NewServer(node.Handler())
	t.Cleanup(server.Close)
	s := testShell{t: t, url: server.URL}

	conn := must.Get(net.Dial("tcp", node.Addrs().Redis))(t)
	t.Cleanup(func() { must.Do(t, conn.Close()) })
	replies := bufio.NewReader(conn)
	expect := func(command, want string) {
		t.Helper()
		must.Get(fmt.Fprint(conn, command, "\r\n"))(t)
		if got := must.Get(replies.ReadString('\n'))(t); got != want+"\r\n" {
			t.Fatalf("%s: got %q, want %q", command, got, want)
		}
	}

	dir := filepath.Join(t.TempDir(), "backup")
	s.run(exit.OK, "bucket", "create", "redis", "--policy", "lww", "--changes")
	expect(`HSET old "\xff\x00" 1`, ":1")
	s.run(exit.OK, "backup", dir, "--bucket", "redis")
	expect(`HSET new "\xff\x00" 2`, ":1")
	s.run(exit.OK, "backup", dir, "--bucket", "redis")
	s.run(exit.OK, "restore", dir, "--bucket", "redis", "--as", "redis-1")

	export := s.run(exit.OK, "export", "--bucket", "redis")
	s.run(exit.OK, "bucket", "create", "redis-2", "--policy", "lww")
	s.runStdin(exit.OK, export.out, "import", "--bucket", "redis-2", "--format", "export")

	for _, db := range []string{"1", "2"} {
		expect("SELECT "+db, "+OK")
		expect("TYPE old", "+hash")
		expect(`HINCRBY old "\xff\x00" 10`, ":11")
		expect(`HINCRBY new "\xff\x00" 10`, ":12")
	}
}
