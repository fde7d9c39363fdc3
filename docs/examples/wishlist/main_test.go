package main

import (
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// tutorialBlocks returns the tutorial's code blocks in the given language.
func tutorialBlocks(t *testing.T, language string) []string {
	t.Helper()
	page := string(must.Get(os.ReadFile("../../embedding.md"))(t))

	var blocks []string
	for _, match := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(page, -1) {
		blocks = append(blocks, match[1])
	}
	if len(blocks) == 0 {
		t.Fatalf("embedding.md has no %s blocks", language)
	}
	return blocks
}

// The Go code in the tutorial is that of the program.
func TestTutorial_QuotesProgram(t *testing.T) {
	source := string(must.Get(os.ReadFile("main.go"))(t))
	for _, block := range tutorialBlocks(t, "go") {
		if !strings.Contains(source, block) {
			t.Errorf("main.go does not contain this code from embedding.md:\n%s", block)
		}
	}
}

// With the flags and commands of the tutorial, the nodes give the replies that it shows.
func TestTutorial_GrowsToThreeNodes(t *testing.T) {
	must.SkipUnlessLong(t)
	s := shells{t: t, dir: t.TempDir(), nodes: map[string]*henge.Node{}, addrs: map[string]string{}}
	defer func() {
		for shell := range s.nodes {
			s.stop(shell)
		}
	}()

	// The first line of a block names its shell, and the line after a command is its reply.
	for _, block := range tutorialBlocks(t, "console") {
		lines := strings.Split(block, "\n")
		shell := lines[0]
		for i, line := range lines {
			switch {
			case strings.HasPrefix(line, "$ ./wishlist "):
				s.start(shell, strings.Fields(line)[2:])
			case line == "> ^D":
				s.stop(shell)
			case strings.HasPrefix(line, "> "):
				s.expect(shell, line[2:], lines[i+1])
			}
		}
	}

	if len(s.nodes) != 3 {
		t.Errorf("the tutorial ends with %d nodes, want 3", len(s.nodes))
	}
}

// shells runs a node for each shell of the tutorial, on free ports and in a temporary directory.
type shells struct {
	t     *testing.T
	dir   string
	nodes map[string]*henge.Node
	addrs map[string]string // maps the tutorial's addresses to those in use
}

func (s shells) start(shell string, args []string) {
	dir, documented := parseFlags(args)
	options := documented
	options.Partitions = 32 // a rebalance of the default 256 takes many seconds
	options.Logger = slog.New(slog.DiscardHandler)
	options.RPC = s.localAddr(documented.RPC)
	options.Gossip = s.localAddr(documented.Gossip)
	for i, addr := range options.Join {
		options.Join[i] = s.localAddr(addr)
	}

	node := must.Get(openNode(s.t.Context(), filepath.Join(s.dir, dir), options))(s.t)
	s.nodes[shell] = node
	s.addrs[documented.RPC] = node.Addrs().RPC
	s.addrs[documented.Gossip] = node.Addrs().Gossip
}

// localAddr replaces an address of the tutorial. A restarted node gets its earlier port.
func (s shells) localAddr(documented string) string {
	if documented == "" {
		return ""
	}
	if addr, ok := s.addrs[documented]; ok {
		return addr
	}
	return "127.0.0.1:0"
}

func (s shells) stop(shell string) {
	node := s.nodes[shell]
	delete(s.nodes, shell)
	must.Do(s.t, closeNode(s.t.Context(), node))
}

// expect checks the reply to a command. Like the reader, it repeats "members" until a rebalance has ended.
func (s shells) expect(shell, command, reply string) {
	want := "ready\n> " + reply + "\n> "
	deadline := time.Now().Add(2 * time.Minute)
	for {
		var out strings.Builder
		must.Do(s.t, readCommands(s.t.Context(), s.nodes[shell], strings.NewReader(command), &out))
		if out.String() == want {
			return
		}
		if command != "members" || time.Now().After(deadline) {
			s.t.Fatalf("%s: %q printed %q, want %q", shell, command, out.String(), want)
		}
		time.Sleep(100 * time.Millisecond)
	}
}
