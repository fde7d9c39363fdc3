package ballot

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// Each file in testdata is a sequence of messages, with the expected result after "->". A step without one must
// succeed. Nodes are lower-case letters and writes upper-case ones, and times are in milliseconds:
//
//	X begin a 10       start an attempt of X on the coordinator a, whose clock shows 10; returns the ballot's time
//	X prepare b        first phase at b; returns ok or outranked
//	X store            evaluate the condition and store the version; returns ok, exists, outranked or may-have-lost
//	X send b           second phase at b; returns for or against
//	X resend b         the same with the coordinator's current object, as after a GC round
//	X decide abc [bcd] count the votes in one or two replica sets; returns won, lost or undecided
//	a repair b         merge b's object into a's
//	a copy b           transfer the key's partition from b to a
//	a evict            evict a's promises
//	a restart          lose a's memory
//	a value            returns the name of the write whose value a stores, or none
func TestProtocol_Scripts(t *testing.T) {
	for _, path := range must.Get(filepath.Glob("testdata/*.txt"))(t) {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".txt"), func(t *testing.T) {
			s := &script{t: t, nodes: map[string]*node{}, writes: map[string]*write{}}
			run := s.run
			if strings.HasPrefix(filepath.Base(path), "register") {
				run = s.runRegister
			}

			for i, line := range strings.Split(string(must.Get(os.ReadFile(path))(t)), "\n") {
				if line == "" || strings.HasPrefix(line, "#") {
					continue
				}

				command, want, hasResult := strings.Cut(line, " -> ")
				words := strings.Fields(command)
				got := run(words[0], words[1], words[2:])
				if !hasResult && words[1] == "begin" {
					continue
				}
				if !hasResult {
					want = "ok"
				}
				if got != want {
					t.Fatalf("%s:%d: %s: got %s, want %s", path, i+1, command, got, want)
				}
			}
		})
	}
}

type script struct {
	t      *testing.T
	nodes  map[string]*node
	writes map[string]*write
}

func (s *script) node(name string) *node {
	if s.nodes[name] == nil {
		s.nodes[name] = &node{id: ring.NodeID(name[0])}
	}
	return s.nodes[name]
}

func (s *script) write(name string) *write {
	if s.writes[name] == nil {
		s.writes[name] = &write{name: name}
	}
	return s.writes[name]
}

func (s *script) run(subject, verb string, args []string) string {
	voteNames := map[Vote]string{For: "for", Against: "against"}
	switch verb {
	case "begin":
		b := s.write(subject).begin(s.node(args[0]), must.Get(strconv.Atoi(args[1]))(s.t))
		return fmt.Sprint(b.Stamp.Time().UnixMilli())
	case "prepare":
		return resultOf(s.write(subject).prepare(s.node(args[0])))
	case "store":
		return resultOf(s.write(subject).store())
	case "send":
		return voteNames[s.write(subject).send(s.node(args[0]), nil)]
	case "resend":
		w := s.write(subject)
		return voteNames[w.send(s.node(args[0]), w.coordinator.object)]
	case "decide":
		return map[Decision]string{Won: "won", Lost: "lost", Undecided: "undecided"}[s.write(subject).decide(replicaSets(args)...)]
	case "repair":
		s.node(subject).repairFrom(s.node(args[0]))
	case "copy":
		s.node(subject).copyFrom(s.node(args[0]))
	case "evict":
		s.node(subject).evict()
	case "restart":
		s.node(subject).restart()
	case "value":
		return s.node(subject).value()
	default:
		s.t.Fatalf("unknown command %q", verb)
	}
	return "ok"
}

func replicaSets(words []string) [][]ring.NodeID {
	sets := make([][]ring.NodeID, len(words))
	for i, names := range words {
		for _, name := range names {
			sets[i] = append(sets[i], ring.NodeID(name))
		}
	}
	return sets
}

func resultOf(err error) string {
	switch {
	case errors.Is(err, ErrOutranked):
		return "outranked"
	case errors.Is(err, ErrMayHaveLost):
		return "may-have-lost"
	case errors.Is(err, errExists):
		return "exists"
	case err != nil:
		return err.Error()
	}
	return "ok"
}
