package redis

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/api/access"
	"github.com/hengedb/henge/ring"
)

func TestRun_PanicClosesOnlyItsConn(t *testing.T) {
	c := &conn{Server: New(Options{Logger: slog.New(slog.DiscardHandler)})}
	for name, command := range map[string]*command{"one key": {mode: modeExclusive}, "one of many keys": {mode: modeExclusive, argsPerKey: 1}} {
		command.run = func(*invocation) any { panic("test panic") }
		p := &invocation{conn: c, command: command, args: [][]byte{[]byte("k")}}
		if p.run(); !p.closeAfter || fmt.Sprint(p.reply) != "ERR internal error" {
			t.Errorf("%s: closeAfter is %t, reply is %v", name, p.closeAfter, p.reply)
		}
	}
}

// lwwAdmin reports every bucket as existing, with the last-write-wins policy.
type lwwAdmin struct{ api.Admin }

func (lwwAdmin) Bucket(name string) (ring.Bucket, error) {
	return ring.Bucket{Name: name, Policy: ring.PolicyLWW}, nil
}
func (lwwAdmin) Settings() (ring.Settings, error) { return ring.Settings{}, nil }

// A client takes "not stored" to apply to the whole command, so MSET must not say it if any key may have been stored.
func TestMSet_PartialFailure(t *testing.T) {
	c := &conn{Server: New(Options{Admin: lwwAdmin{}, Logger: slog.New(slog.DiscardHandler)})}
	c.judge = func(string, string, ...access.Right) error { return nil }
	lost := replyError("TRYAGAIN 1 of 2 needed replicas answered; not stored")
	set := &command{mode: modeWrite, argsPerKey: 2, rights: []access.Right{access.Write}, run: func(t *invocation) any {
		if string(t.args[1]) == "lost" {
			return lost
		}
		return ok
	}}
	for values, want := range map[[2]string]replyError{
		{"lost", "lost"}:   lost,
		{"lost", "stored"}: "TRYAGAIN 1 of 2 needed replicas answered; may be stored",
	} {
		args := [][]byte{[]byte("a"), []byte(values[0]), []byte("b"), []byte(values[1])}
		all := &invocation{conn: c, command: set, args: args} // without the name MSET, which would try a unit first
		if all.run(); all.reply != want {
			t.Errorf("MSET of %v: %v, want %v", values, all.reply, want)
		}
	}
}
