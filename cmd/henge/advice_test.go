package main

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

// adviceCase is a state in which a command suggests another.
//
// Other tests run the suggestions that need real disks or credentials:
//
//	the rebuild of a lost disk     TestNight_SuggestedCommandWorks
//	token rotate                   TestCredentials_LostAdminToken
//	bucket set --reclaim-early     TestSpace_SingleNodeOptsIn
//	settings set, after a restore  TestRestore_AdviceKeepsClusterClosed
type adviceCase struct {
	members int // the default is 1
	// setup has command lines without the word henge, and the steps "start NODE", "stop NODE" and "siblings KEY".
	// DIR stands for a temporary directory.
	setup   []string
	command string // prints the advice
	advice  string // a regular expression for the suggested commands
	// isHint is set if the suggestion only shows something, so that the command still prints it afterwards.
	isHint bool
}

var statusAdvice = map[string]adviceCase{
	"add": {
		members: 3, setup: []string{"start n4"},
		advice: `henge layout stage add n4 && henge layout apply`,
	},
	"expel": {
		members: 4, setup: []string{"stop n4"},
		advice: `henge layout stage remove .* && henge layout apply`,
	},
	"replace": {
		members: 3, setup: []string{"stop n3", "start n4"},
		advice: `henge layout stage replace .* && henge layout apply`,
	},
	"replace two": {
		members: 5, setup: []string{"stop n4", "stop n5", "start n6", "start n7"},
		advice: `henge layout stage replace .* && henge layout stage replace .* && henge layout apply`,
	},
	"removal staged without expel": {
		members: 4, setup: []string{"stop n4", "layout stage remove n4"},
		advice: `henge layout stage remove .* && henge layout apply`,
	},
	"replacement staged without expel": {
		members: 3, setup: []string{"stop n3", "start n4", "layout stage replace n3 n4"},
		advice: `henge layout stage replace .* && henge layout apply`,
	},
	"force": {
		members: 3, setup: []string{"stop n2", "stop n3"},
		advice: `henge layout force .*`,
	},
	"amend": {
		members: 5, setup: []string{"layout stage remove n2", "stop n4", "layout apply --yes"},
		advice: `henge layout amend .*`,
	},
	"amend a leave from four members to three": {
		members: 4, setup: []string{"layout stage remove n2", "stop n4", "layout apply --yes", "start n5"},
		advice: `henge layout amend .*`,
	},
	"amend twice": {
		members: 5, setup: []string{"layout stage remove n2", "stop n4", "stop n5", "layout apply --yes", "start n6"},
		advice: `henge layout amend .*\n(?s:.*)henge layout amend .*`,
	},
	"resume": {
		members: 5, setup: []string{"layout stage remove n2", "stop n4", "layout apply --yes", "layout pause"},
		advice: `henge layout resume`,
	},
	"follow a change": {
		members: 5, setup: []string{"layout stage set n2 --weight 50", "stop n4", "layout apply --yes"},
		advice: `henge layout show`, isHint: true,
	},
	"add again": {
		members: 4, setup: []string{"leave n4"},
		advice: `henge layout stage add n4 && henge layout apply`,
	},
	"single copy": {
		members: 3, setup: []string{"layout stage replicas 1", "layout apply --yes --wait"},
		advice: `henge layout stage replicas \d+, then henge layout apply`,
	},
	"many buckets": {
		setup:  numbered(30, "bucket create b%d"),
		advice: `henge bucket list`, isHint: true,
	},
}

var errorAdvice = map[string]adviceCase{
	"get from a missing bucket":    {command: "get k -b carts", advice: `henge bucket list`, isHint: true},
	"delete from a missing bucket": {command: "delete k -b carts", advice: `henge bucket list`, isHint: true},
	"list a missing bucket":        {command: "keys -b carts", advice: `henge bucket create [^"]*`},
	"put into a missing bucket":    {setup: []string{"settings set auto_buckets=off"}, command: "put k v -b carts", advice: `henge bucket create [^"]*`},
	"missing index":                {setup: []string{"bucket create carts"}, command: "keys -b carts --index user --eq ann", advice: `henge index list[^"]*`, isHint: true},
	"value with a dash":            {command: "put balance -5", advice: `henge put balance \S+ \S+`, isHint: true},
	"nothing to set":               {command: "bucket set default", advice: `henge bucket set --help`, isHint: true},
	"nothing to merge":             {command: "merge k", advice: `henge merge --help`, isHint: true},
	"salvage without a set":        {command: "salvage discard", advice: `henge salvage list`, isHint: true},
	"no change log":                {setup: []string{"put k v -b carts"}, command: "watch carts --since start --limit 1", advice: `henge bucket set [^"]*`},
	"key with a line break":        {setup: []string{"put a\nb v"}, command: "keys", advice: `henge keys --null`, isHint: true},
	"read a sibling":               {setup: []string{"siblings k"}, command: "get k", advice: `henge get .*`, isHint: true},
	"merge siblings":               {setup: []string{"siblings k"}, command: "get k", advice: `henge put .*`},
	"existing token": {
		setup:   []string{"token create shop --bucket * --can read"},
		command: "token create shop --bucket * --can read", advice: `henge token rotate \S+`, isHint: true,
	},
	"backup without a change log": {setup: []string{"put k v"}, command: "backup DIR", advice: `henge bucket set \S+ --changes`},
	"restored quota": {
		setup:   []string{"bucket create carts --quota 1GiB", "put k v -b carts", "backup DIR"},
		command: "restore DIR --bucket carts --as copy", advice: `henge bucket set .*`, isHint: true,
	},
	"restore into another kind of bucket": {
		setup:   []string{"bucket create carts --linearizable", "put k v -b carts", "backup DIR", "bucket create copy"},
		command: "restore DIR --bucket carts --as copy", advice: `henge settings set auto_buckets=off(?s:.*)auto_buckets=on`,
	},
	"restore under another name": {
		setup:   []string{"bucket create carts --linearizable", "put k v -b carts", "backup DIR", "bucket create copy"},
		command: "restore DIR --bucket carts --as copy", advice: `henge restore .*-restored`, isHint: true,
	},
	"restore a dropped bucket": {
		setup:   []string{"put k v -b carts", "put k v", "backup DIR", "bucket drop carts --yes", "backup DIR"},
		command: "restore DIR", advice: `henge restore .*`, isHint: true,
	},
	"started change": {
		members: 4, setup: []string{"layout stage remove n4"},
		command: "layout apply --yes", advice: `henge layout wait`, isHint: true,
	},
	"paused change": {
		members: 5, setup: []string{"layout stage remove n2", "stop n4", "layout apply --yes"},
		command: "layout pause", advice: `henge layout resume`, isHint: true,
	},
	"pause without a change": {
		members: 4, setup: []string{"layout stage remove n4"},
		command: "layout pause", advice: `henge layout apply`, isHint: true,
	},
	"staged step": {
		members: 4, command: "layout stage remove n4", advice: `henge layout plan, then henge layout apply`, isHint: true,
	},
	"remove a dead member": {
		members: 4, setup: []string{"layout stage remove n4", "stop n4"},
		command: "layout plan", advice: `henge layout stage remove \S+ --expel`,
	},
	"leave with staged steps": {
		members: 4, setup: []string{"layout stage set n1 --weight 200"},
		command: "leave n4", advice: `henge layout show`, isHint: true,
	},
	"amend without a live member": {
		members: 5, setup: []string{"layout stage remove n2", "stop n4", "layout apply --yes"},
		command: "layout amend n3", advice: `henge layout revert`, isHint: true,
	},
	"no majority": {
		members: 3, setup: []string{"stop n2", "stop n3"},
		command: "bucket create carts", advice: `henge status`, isHint: true,
	},
}

func numbered(count int, format string) (lines []string) {
	for i := range count {
		lines = append(lines, fmt.Sprintf(format, i))
	}
	return lines
}

// A command that the status suggests succeeds in the state that printed it, and the status then no longer suggests it.
func TestAdvice_Status(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, c := range statusAdvice {
		c.command = "status"
		t.Run(name, c.run)
	}
}

// The same holds for the commands that errors and warnings suggest.
func TestAdvice_Errors(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, c := range errorAdvice {
		t.Run(name, c.run)
	}
}

// adviceSeparator matches what stands between two suggested commands.
var adviceSeparator = regexp.MustCompile(` && henge |, then henge |\n(?s:.*?)henge `)

func (c adviceCase) run(t *testing.T) {
	t.Parallel()
	cluster := startAdviceCluster(t, max(c.members, 1))
	for _, step := range c.setup {
		cluster.runStep(step)
	}

	// The nodes need a moment to notice a change, so repeat the command.
	pattern := regexp.MustCompile(c.advice)
	var advice string
	awaitAdvice := func(isWanted bool) {
		t.Helper()
		for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
			result := cluster.tryRun("", cluster.split(c.command)...)
			advice = pattern.FindString(result.out + result.err)
			if (advice != "") == isWanted {
				return
			}
			if time.Since(began) > time.Minute {
				t.Fatalf("want %q to be suggested: %v, but henge %s prints:\n%s%s", c.advice, isWanted, c.command, result.out, result.err)
			}
		}
	}

	awaitAdvice(true)
	for _, line := range adviceSeparator.Split(strings.TrimPrefix(advice, "henge "), -1) {
		cluster.runStdin(exit.OK, cluster.confirmation(line), cluster.split(line)...)
	}
	if !c.isHint {
		awaitAdvice(false)
	}
}

// adviceCluster is an in-memory cluster, and a shell whose commands go to n1.
type adviceCluster struct {
	testShell
	memory *henge.Memory
	nodes  map[string]*henge.Node
	dir    string
}

func startAdviceCluster(t *testing.T, members int) *adviceCluster {
	c := &adviceCluster{t: t, memory: henge.NewMemory(members), nodes: make(map[string]*henge.Node), dir: filepath.Join(t.TempDir(), "backups")}
	t.Cleanup(func() {
		for _, node := range c.nodes {
			must.Do(t, node.Close())
		}
	})

	for i := range members {
		c.start(fmt.Sprint("n", i+1))
	}
	for _, node := range c.nodes {
		must.Do(t, node.Ready(t.Context()))
	}
	c.url = "http://" + c.nodes["n1"].Addrs().HTTP
	return c
}

func (c *adviceCluster) start(name string) {
	c.nodes[name] = must.Get(c.memory.Open(c.t.Context(), name, henge.Options{HTTP: "127.0.0.1:0", Partitions: 64, CacheBytes: 1 << 20}))(c.t)
}

func (c *adviceCluster) runStep(step string) {
	c.t.Helper()
	switch verb, arg, _ := strings.Cut(step, " "); verb {
	case "start":
		c.start(arg)
	case "stop":
		must.Do(c.t, c.nodes[arg].Close())
		delete(c.nodes, arg)
	case "siblings":
		c.run(exit.OK, "put", arg, "first")
		read := must.Get(c.nodes["n1"].Bucket("default").Get(c.t.Context(), arg, henge.ReadOptions{}))(c.t)
		c.run(exit.OK, "put", arg, "a", "--context", string(read.Context))
		c.run(exit.OK, "put", arg, "b", "--context", string(read.Context))
	default:
		c.run(exit.OK, c.split(step)...)
	}
}

func (c *adviceCluster) split(line string) []string {
	args := strings.Split(line, " ")
	for i, arg := range args {
		if arg == "DIR" {
			args[i] = c.dir
		}
	}
	return args
}

// confirmation returns what an operator types at the prompt of a command.
func (c *adviceCluster) confirmation(line string) string {
	if strings.HasPrefix(line, "layout force") {
		return c.nodes["n1"].Layout().Cluster + "\n"
	}
	return "yes\n"
}
