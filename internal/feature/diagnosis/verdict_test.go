package diagnosis

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

var downSince = time.Date(2026, 1, 2, 3, 4, 5, 6_000_000, time.UTC)

// testCluster describes a cluster with four partitions, each replicated on three consecutive nodes.
type testCluster struct {
	nodes   int
	down    map[int]time.Time
	room    map[int]request.Room
	buckets []Bucket // nil means one bucket with default quorums
}

func (c testCluster) facts() Facts {
	first := &request.Status{Node: 1, Name: "n1", Document: ring.Name{Version: 3}, Parts: 4, Replicas: 3}
	f := Facts{Now: downSince.Add(time.Hour), Layout: request.Layout{Partitions: 4}, Buckets: c.buckets}
	for i := range c.nodes {
		id, name := ring.NodeID(i+1), fmt.Sprintf("n%d", i+1)
		m := request.MemberStatus{ID: id, Name: name, RPC: name + ":7421", Health: "up", Votes: true}
		if since, down := c.down[i+1]; down {
			m.Health, m.Since = "down", since
		}
		first.Members = append(first.Members, m)
		f.Layout.Nodes = append(f.Layout.Nodes, request.LayoutNode{ID: id, Name: name})
		f.Nodes = append(f.Nodes, request.NodeView{ID: id, Name: name})
		if m.Health == "up" {
			f.Nodes[i].Status = &request.Status{Node: id, Name: name, Room: c.room[i+1]}
		}
	}
	first.Room = c.room[1]
	f.Nodes[0].Status = first
	for p := range f.Layout.Partitions {
		f.Layout.Replicas = append(f.Layout.Replicas, []int{p % c.nodes, (p + 1) % c.nodes, (p + 2) % c.nodes})
	}
	if f.Buckets == nil {
		f.Buckets = []Bucket{{Name: "default"}}
	}
	return f
}

func TestVerdict_Availability(t *testing.T) {
	usual, careful, strict := Bucket{Name: "default"}, Bucket{Name: "carts", W: request.All}, Bucket{Name: "money", Strict: true}
	at, later := downSince, downSince.Add(20*time.Minute)
	cases := map[string]struct {
		testCluster
		want string // empty if all keys are available
	}{
		"all are up":            {testCluster{nodes: 3}, ""},
		"one of three is down":  {testCluster{nodes: 3, down: map[int]time.Time{2: at}}, ""},
		"two of three are down": {testCluster{nodes: 3, down: map[int]time.Time{2: at, 3: at}}, "No key can be read or written: n2 and n3 have been down since 03:04."},
		"staggered outages":     {testCluster{nodes: 3, down: map[int]time.Time{2: later, 3: at}}, "No key can be read or written: n3 has been down since 03:04, n2 since 03:24."},
		"since yesterday": {
			testCluster{nodes: 3, down: map[int]time.Time{2: at.Add(-24 * time.Hour), 3: at}},
			"No key can be read or written: n2 has been down since 2026-01-01 03:04, n3 since 03:04.",
		},
		"the outage time is unknown": {
			testCluster{nodes: 3, down: map[int]time.Time{2: {}, 3: {}}}, "No key can be read or written: n2 and n3 are down.",
		},
		"fallbacks cover two of five": {
			testCluster{nodes: 5, down: map[int]time.Time{2: at, 3: at}},
			"All keys can be read and written, but conditional writes, locks and listings fail in 2 of 4 partitions.",
		},
		"all replicas of some keys are down": {
			testCluster{nodes: 5, down: map[int]time.Time{2: at, 3: at, 4: at}},
			"1 of 4 partitions cannot be read; conditional writes, locks and listings fail in 3 of 4 partitions: n2, n3 and n4 have been down since 03:04.",
		},
		"W=all is met with a fallback": {testCluster{nodes: 4, down: map[int]time.Time{3: at}, buckets: []Bucket{careful, usual}}, ""},
		"W=all with too few nodes": {
			testCluster{nodes: 3, down: map[int]time.Time{3: at}, buckets: []Bucket{careful, usual}},
			"In bucket carts, no key can be written: n3 has been down since 03:04.",
		},
		"a strict bucket": {
			testCluster{nodes: 5, down: map[int]time.Time{2: at, 3: at}, buckets: []Bucket{usual, strict}},
			"In bucket money, 2 of 4 partitions cannot be read or written; conditional writes, locks and listings fail in 2 of 4 partitions: n2 and n3 have been down since 03:04.",
		},
		"one disk is full":   {testCluster{nodes: 3, room: map[int]request.Room{1: request.RoomNone}}, ""},
		"all disks are low":  {testCluster{nodes: 3, room: map[int]request.Room{1: request.RoomLow, 2: request.RoomLow, 3: request.RoomLow}}, "No key can be written: the disks of n1, n2 and n3 are full."},
		"two disks are full": {testCluster{nodes: 3, room: map[int]request.Room{1: request.RoomNone, 2: request.RoomNone}}, "No key can be written: the disks of n1 and n2 are full."},
		"a full disk, and a node that is down": {
			testCluster{nodes: 3, down: map[int]time.Time{2: at}, room: map[int]request.Room{1: request.RoomNone}},
			"No key can be written: n2 has been down since 03:04, and the disk of n1 is full.",
		},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			want := c.want
			if want == "" {
				want = "All keys can be read and written."
			}
			if got := Diagnose(c.facts()); got.Text != want || got.All != strings.HasPrefix(want, "All keys") {
				t.Errorf("got  %+v\nwant %s", got, want)
			}
		})
	}
}

// incident is a testCluster with an optional modification of the facts. n1 makes the diagnosis.
type incident struct {
	testCluster
	modify func(first *request.Status, nodes []request.NodeView, l *request.Layout)
}

func (n incident) verdict() request.Verdict {
	f := n.facts()
	first := f.Nodes[0].Status
	if n.modify != nil {
		n.modify(first, f.Nodes, &f.Layout)
	}
	return Diagnose(f)
}

// markDown makes node i unreachable from the local node.
func markDown(first *request.Status, nodes []request.NodeView, i int, cause request.Cause) {
	m := &first.Members[i]
	m.Health, m.Cause, m.Since = "down", cause, downSince
	nodes[i].Status = nil
}

// This test pins the exact verdict, explanation and advice that an operator gets for each common incident.
func TestVerdict_Incidents(t *testing.T) {
	const (
		served     = "All keys can be read and written."
		noMajority = "conditional writes, locks and listings fail in 2 of 4 partitions."
		mount      = "Check that the data volume of n3 is mounted and that --data is right. A restart on its old directory recovers it."
		again      = "Start n3 again: it will catch up on missed writes."
		frozen     = "Start a machine that is off. If the node's process is frozen or hung (state T or D in ps), resume it, or kill it and start it again."
		replaced   = "If n3 is permanently lost, start a new node that joins the others, then check the status again."
	)

	down := func(which ...int) map[int]time.Time {
		since := make(map[int]time.Time)
		for _, i := range which {
			since[i] = downSince
		}
		return since
	}
	waits := func(name string) []request.Stranger {
		return []request.Stranger{{ID: 0xab, Name: name, State: request.StrangerWaits}}
	}

	for name, tc := range map[string]struct {
		incident
		text, why string
		todo      []string // text and command of each step
	}{
		"healthy cluster": {incident{nodes: 3}, served, "Any node may be switched off.", nil},
		"a node dies": {
			incident{nodes: 3, down: down(3)}, served, "n3 has been down since 03:04. If one more fails, no key can be read or written.",
			[]string{"Start n3 again: it will catch up on missed writes.", "If n3 is permanently lost, start a new node that joins the others, then check the status again."},
		},
		"a node dies, and a new one waits": {
			incident{testCluster{nodes: 3, down: down(3)}, func(first *request.Status, _ []request.NodeView, _ *request.Layout) { first.Strangers = waits("n4") }},
			served, "n3 has been down since 03:04. If one more fails, no key can be read or written.",
			[]string{"Start n3 again: it will catch up on missed writes.", "If n3 is permanently lost, replace it with a waiting node: henge layout stage replace n3 n4 --expel && henge layout apply"},
		},
		"a node of four dies": {
			incident{nodes: 4, down: down(3)}, served, "n3 has been down since 03:04. If one more fails, " + noMajority,
			[]string{again, "If n3 is permanently lost, move the data to the remaining nodes: henge layout stage remove n3 --expel && henge layout apply"},
		},
		"two of four nodes are down": {
			incident{nodes: 4, down: down(2, 3)}, "All keys can be read and written, but " + noMajority,
			"n2 and n3 have been down since 03:04. If one more fails, no key can be read or written. Layout, buckets, tokens and settings cannot be changed: 3 of 4 voters must agree.",
			[]string{
				"Start n2 and n3 again: they will catch up on missed writes.",
				"If n2 and n3 are permanently lost, force a layout without them. This can lose data; the command shows what is at risk and asks for confirmation. henge layout force --lost n2,n3",
			},
		},
		"a node is off, frozen or cut off": {
			incident{testCluster{nodes: 3}, func(first *request.Status, nodes []request.NodeView, _ *request.Layout) {
				markDown(first, nodes, 2, request.CauseSilent)
			}}, served, "n3 has not answered since 03:04. If one more fails, no key can be read or written.",
			[]string{"Check the machine of n3. " + frozen, "If n3 is running normally, fix the network between it and n1 and n2.", replaced},
		},
		"local node is partitioned": {
			incident{testCluster{nodes: 3}, func(first *request.Status, nodes []request.NodeView, _ *request.Layout) {
				markDown(first, nodes, 1, request.CauseSilent)
				markDown(first, nodes, 2, request.CauseSilent)
			}}, "No key can be read or written: n2 and n3 have not answered since 03:04.",
			"If they are running, n1 is cut off from the others. Layout, buckets, tokens and settings cannot be changed: 2 of 3 voters must agree.",
			[]string{
				"Check the machines of n2 and n3. " + frozen, "If n2 and n3 are running normally, fix the network between them and n1.",
				"If n2 and n3 are permanently lost, force a layout without them. This can lose data; the command shows what is at risk and asks for confirmation. henge layout force --lost n2,n3",
			},
		},
		"a node has an old secret": {
			incident{testCluster{nodes: 3}, func(first *request.Status, nodes []request.NodeView, _ *request.Layout) {
				markDown(first, nodes, 2, request.CauseSecret)
			}}, served, "n3 has a different secret. If one more fails, no key can be read or written.",
			[]string{"Copy the secret file of n1 to the machine of n3: nodes reload it within 10 seconds."},
		},
		"secret rotation missed a node": {
			incident{testCluster{nodes: 3}, func(_ *request.Status, nodes []request.NodeView, _ *request.Layout) {
				nodes[0].Status.Secrets, nodes[1].Status.Secrets, nodes[2].Status.Secrets = "a b", "a", "a b"
			}}, served, "Do not restart any node while the secret files differ.",
			[]string{"The secret files of n1 and n3 differ from those of n2. Make them identical before you change them again."},
		},
		"one bucket needs all replicas": {
			incident{testCluster{nodes: 3, buckets: []Bucket{{Name: "carts", R: request.Quorum, W: request.All}, {Name: "default", R: request.Quorum, W: request.Quorum}}}, nil},
			served, "If a node fails, in bucket carts, no key can be written.", nil,
		},
		"local node has an old secret": {
			incident{testCluster{nodes: 3}, func(first *request.Status, nodes []request.NodeView, _ *request.Layout) {
				markDown(first, nodes, 1, request.CauseSecret)
				markDown(first, nodes, 2, request.CauseSecret)
			}}, "No key can be read or written: n1 has a different secret than n2 and n3.", "",
			[]string{"Copy the secret file of the other nodes to the machine of n1: the node reloads it within 10 seconds."},
		},
		"one link is cut": {
			incident{testCluster{nodes: 3}, func(first *request.Status, nodes []request.NodeView, _ *request.Layout) {
				first.Members[1].Health, first.Members[1].Cause, nodes[1].ReachedBy = "down", request.CauseSilent, "n3"
				nodes[1].Status.Members = []request.MemberStatus{{ID: 1, Name: "n1", Health: "down"}}
			}}, served, "n1 and n2 do not reach each other; n3 reaches both. If a node fails, no key can be read or written.",
			[]string{"Leave n1 and n2 on: both are running. Check the route, firewalls and MTU for RPC over TCP from n1 to n2:7421. " +
				"If that address is on the wrong network, restart n2 with the right one in --gossip (Options.Gossip)."},
		},
		"a link between two others is cut": {
			incident{testCluster{nodes: 3}, func(_ *request.Status, nodes []request.NodeView, _ *request.Layout) {
				nodes[1].Status.Members = []request.MemberStatus{{ID: 3, Name: "n3", RPC: "n3:7421", Health: "down"}}
			}}, served, "n2 does not reach n3; n1 does. Do not switch off any node until that is fixed.",
			[]string{"Leave n2 and n3 on: both are running. Check the route, firewalls and MTU for RPC over TCP from n2 to n3:7421. " +
				"If that address is on the wrong network, restart n3 with the right one in --gossip (Options.Gossip)."},
		},
		"the RPC port of another node is blocked": {
			incident{testCluster{nodes: 3}, func(first *request.Status, nodes []request.NodeView, _ *request.Layout) {
				markDown(first, nodes, 2, request.CauseSilent)
				nodes[2].NetworkFault = request.FaultConnect
			}}, served, "n3 answers gossip, but n1 cannot connect to its RPC port at n3:7421. If one more fails, no key can be read or written.",
			[]string{"Leave n3 on: it is running. Allow TCP from n1 to n3:7421 in the firewalls."},
		},
		"the local RPC port is blocked": {
			incident{testCluster{nodes: 3}, func(_ *request.Status, nodes []request.NodeView, _ *request.Layout) {
				nodes[1].Status.Members = []request.MemberStatus{{ID: 1, Name: "n1", RPC: "n1:7421", Health: "down"}}
			}}, served, "n2 does not reach n1, which is running. Do not switch off any node until that is fixed.",
			[]string{"Leave n2 and n1 on: both are running. Check the route, firewalls and MTU for RPC over TCP from n2 to n1:7421. " +
				"If that address is on the wrong network, restart n1 with the right one in --gossip (Options.Gossip)."},
		},
		"members are up but have no status": {
			incident{testCluster{nodes: 3}, func(_ *request.Status, nodes []request.NodeView, _ *request.Layout) {
				nodes[1].Status, nodes[2].Status = nil, nil
			}}, served, "Do not switch off any node while the status of n2 and n3 is missing.", nil,
		},
		"a layout change waits for a node that lost its disk": {
			incident{testCluster{nodes: 3, down: down(3)}, func(first *request.Status, _ []request.NodeView, _ *request.Layout) {
				first.Changing, first.Members[2].Awaited = true, true
				first.Strangers = []request.Stranger{{ID: 0xab, Name: "n3", State: request.StrangerEmpty, Former: 3}}
			}}, served, "n3 has lost its disk. If one more fails, no key can be read or written.",
			[]string{mount, "The layout change waits for n3. If it is permanently lost, continue without it: henge layout amend 0000000000000003 --with 00000000000000ab"},
		},
		"a layout change waits for a dead node": {
			incident{testCluster{nodes: 4, down: down(4)}, func(first *request.Status, _ []request.NodeView, _ *request.Layout) {
				first.Changing, first.Members[3].Awaited = true, true
			}}, served, "n4 has been down since 03:04. If one more fails, " + noMajority,
			[]string{"Start n4 again: it will catch up on missed writes.", "The layout change waits for n4. If it is permanently lost, continue without it: henge layout amend n4"},
		},
		"a leave needs a replacement for a dead node": {
			incident{testCluster{nodes: 4, down: down(4)}, func(first *request.Status, _ []request.NodeView, _ *request.Layout) {
				first.Changing, first.Members[0].Going, first.Members[3].Awaited = true, ring.Leaves, true
				first.Strangers = []request.Stranger{{ID: 5, Name: "n5", State: request.StrangerWaits}}
			}}, served, "n4 has been down since 03:04. If one more fails, 1 of 4 partitions cannot be read or written; " + noMajority,
			[]string{"Start n4 again: it will catch up on missed writes.", "The layout change waits for n4. If it is permanently lost, continue without it: henge layout amend n4 --with n5"},
		},
		"a leave has no replacement for a dead node": {
			incident{testCluster{nodes: 4, down: down(4)}, func(first *request.Status, _ []request.NodeView, _ *request.Layout) {
				first.Changing, first.Members[0].Going, first.Members[3].Awaited = true, ring.Leaves, true
			}}, served, "n4 has been down since 03:04. If one more fails, 1 of 4 partitions cannot be read or written; " + noMajority,
			[]string{
				"Start n4 again: it will catch up on missed writes.",
				"The layout change waits for n4. If it is permanently lost, start a new node that joins the others, then check the status again.",
			},
		},
		"a layout change is paused": {
			incident{testCluster{nodes: 3}, func(first *request.Status, _ []request.NodeView, l *request.Layout) {
				first.Changing = true
				l.Change = &request.ChangeStatus{Paused: true}
			}}, served, "Any node may fail. The layout change is paused: to continue, run henge layout resume.", nil,
		},
		"staged steps were never applied": {
			incident{testCluster{nodes: 3, down: down(3)}, func(_ *request.Status, _ []request.NodeView, l *request.Layout) {
				l.Staged = []request.LayoutStep{{Verb: ring.VerbReplace, Node: "n3", With: "n4", Expel: true}}
			}}, served, "n3 has been down since 03:04. If one more fails, no key can be read or written.",
			[]string{again, "Layout steps are staged but not applied. To review and apply them: henge layout apply"},
		},
		"staged removal lacks --expel": {
			incident{testCluster{nodes: 4, down: down(3)}, func(_ *request.Status, _ []request.NodeView, l *request.Layout) {
				l.Staged = []request.LayoutStep{{Verb: ring.VerbRemove, Node: "n3"}, {Verb: ring.VerbRemove, Node: "n2"}}
			}}, served, "n3 has been down since 03:04. If one more fails, " + noMajority,
			[]string{again, "Layout steps are staged but not applied. To review and apply them: henge layout stage remove n3 --expel && henge layout apply"},
		},
		"an expelled machine is switched on": {
			incident{testCluster{nodes: 3}, func(first *request.Status, _ []request.NodeView, _ *request.Layout) {
				first.Strangers = []request.Stranger{{ID: 9, Name: "n4", State: request.StrangerExpelled}}
			}}, served, "Any node may be switched off.",
			[]string{"n4 was expelled but is still running: stop it. With an empty directory it can join as a new node."},
		},
		"a disk is nearly full": {
			incident{testCluster{nodes: 3}, func(_ *request.Status, nodes []request.NodeView, _ *request.Layout) {
				nodes[1].Status.Disk = &request.Disk{Free: 9 << 30, Total: 100 << 30, Mark: 256 << 20, Store: 85 << 30}
				nodes[2].Status.Disk = &request.Disk{Free: 60 << 30, Total: 9000 << 30, Mark: 256 << 20}
				largest := []request.BucketUsage{{Name: "logs", Bytes: 80 << 30}, {Name: "carts", Bytes: 1 << 20}}
				nodes[1].Status.LargestBuckets, nodes[2].Status.LargestBuckets = largest, largest
			}}, served, "Any node may be switched off.",
			[]string{
				"The disk of n2 is nearly full: 9.0 GiB of 100.0 GiB are free, and below 256.0 MiB it rejects puts. Add a node, or delete data.",
				"The largest buckets on n2: logs (80.0 GiB) and carts (1.0 MiB).",
			},
		},
		"other programs fill the disks": {
			incident{testCluster{nodes: 3}, func(_ *request.Status, nodes []request.NodeView, _ *request.Layout) {
				nodes[1].Status.Disk = &request.Disk{Free: 9 << 30, Total: 100 << 30, Mark: 256 << 20, Store: 31 << 20}
				nodes[1].Status.LargestBuckets = []request.BucketUsage{{Name: "carts", Bytes: 1 << 20}}
			}}, served, "Any node may be switched off.",
			[]string{"The disk of n2 is nearly full: 9.0 GiB of 100.0 GiB are free, and below 256.0 MiB it rejects puts. " +
				"The node's data is only 31.0 MiB of the 91.0 GiB in use, so remove other files, or give it a disk of its own."},
		},
		"a disk will be full in some days": {
			incident{testCluster{nodes: 3}, func(_ *request.Status, nodes []request.NodeView, _ *request.Layout) {
				nodes[1].Status.Disk = &request.Disk{Free: 60 << 30, Total: 100 << 30, Mark: 256 << 20, FullIn: 50 * time.Hour}
			}}, served, "Any node may be switched off.",
			[]string{"The disk of n2 is filling up: 60.0 GiB of 100.0 GiB are free, and below 256.0 MiB it rejects puts. At the current growth rate, that is in about 2 days. Add a node, or delete data."},
		},
		"a disk is lost": {
			incident{testCluster{nodes: 3, down: down(3)}, func(first *request.Status, _ []request.NodeView, _ *request.Layout) {
				first.Strangers = []request.Stranger{{ID: 0xab, Name: "n3", State: request.StrangerEmpty, Former: 3}}
			}}, served, "n3 has lost its disk. If one more fails, no key can be read or written.",
			[]string{mount, "If the data is permanently lost, rebuild the new disk of n3 from the other replicas: henge layout stage replace 0000000000000003 00000000000000ab --expel && henge layout apply"},
		},
		"a disk is lost, and the others are down": {
			incident{testCluster{nodes: 3, down: down(2, 3)}, func(first *request.Status, _ []request.NodeView, _ *request.Layout) {
				first.Strangers = []request.Stranger{{ID: 0xab, Name: "n3", State: request.StrangerEmpty, Former: 3}}
			}}, "No key can be read or written: n2 has been down since 03:04, and n3 has lost its disk.",
			"Layout, buckets, tokens and settings cannot be changed: 2 of 3 voters must agree.",
			[]string{
				"Start n2 again: it will catch up on missed writes.", mount,
				"If n2 and n3 are permanently lost, force a layout without them. This can lose data; the command shows what is at risk and asks for confirmation. henge layout force --lost n2,0000000000000003",
			},
		},
		"a node is back after days": {
			incident{testCluster{nodes: 3}, func(_ *request.Status, nodes []request.NodeView, _ *request.Layout) {
				nodes[0].Status.Hints.Targets = []request.HintTarget{{Node: 1, Count: 9, Left: time.Minute}, {Node: 2, Count: 900, Left: time.Second}, {Node: 3, Count: 9000, Left: 3 * time.Minute}}
				nodes[1].Status.Hints.Targets = []request.HintTarget{{Node: 3, Count: 9000, Left: 5 * time.Minute}}
			}}, served, "Any node may be switched off. n3 is catching up on missed writes and will be done in about 5 minutes.", nil,
		},
		"a clock is off": {
			incident{testCluster{nodes: 3}, func(first *request.Status, nodes []request.NodeView, _ *request.Layout) {
				first.Alarms = []string{"the clock of node n2 is 5m0s ahead"}
				nodes[2].Status.Alarms = first.Alarms
			}}, served, "Any node may be switched off.", []string{"ALARM: n1, n3: the clock of node n2 is 5m0s ahead"},
		},
		"a new node waits": {
			incident{testCluster{nodes: 3}, func(first *request.Status, _ []request.NodeView, _ *request.Layout) { first.Strangers = waits("it's") }},
			served, "Any node may be switched off.",
			[]string{`it's waits to be added: henge layout stage add 'it'\''s' && henge layout apply`},
		},
		"a new node has the name of a member": {
			incident{testCluster{nodes: 3}, func(first *request.Status, _ []request.NodeView, _ *request.Layout) { first.Strangers = waits("n1") }},
			served, "Any node may be switched off.",
			[]string{"n1 waits to be added: henge layout stage add 00000000000000ab && henge layout apply"},
		},
		"a majority is lost": {
			incident{nodes: 3, down: down(2, 3)},
			"No key can be read or written: n2 and n3 have been down since 03:04.",
			"Layout, buckets, tokens and settings cannot be changed: 2 of 3 voters must agree.",
			[]string{
				"Start n2 and n3 again: they will catch up on missed writes.",
				"If n2 and n3 are permanently lost, force a layout without them. This can lose data; the command shows what is at risk and asks for confirmation. henge layout force --lost n2,n3",
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			v := tc.verdict()
			if v.Text != tc.text || v.Why != tc.why {
				t.Errorf("got  %q, %q\nwant %q, %q", v.Text, v.Why, tc.text, tc.why)
			}

			var todo []string
			for _, step := range v.Todo {
				todo = append(todo, strings.TrimSpace(step.Text+" "+step.Command))
			}
			if got, want := strings.Join(todo, "\n"), strings.Join(tc.todo, "\n"); got != want {
				t.Errorf("the steps are\n%s\nwant\n%s", got, want)
			}
		})
	}
}

// Members that "layout force" declared lost are to be replaced, not restarted, unless they have been reinstated since.
func TestVerdict_AfterForcedLayout(t *testing.T) {
	for name, tc := range map[string]struct {
		returned []ring.NodeID
		waiting  []request.Stranger
		want     string // the first step
	}{
		"no node waits": {
			want: "n2 and n3 were declared lost, so replace them: start new nodes that join the others, then check the status again.",
		},
		"nodes with their names wait": {
			waiting: []request.Stranger{{ID: 0xa, Name: "n2", State: request.StrangerWaits}, {ID: 0xb, Name: "n3", State: request.StrangerWaits}},
			want:    "n2 and n3 were declared lost, so replace them with waiting nodes:",
		},
		"one had returned": {returned: []ring.NodeID{2}, want: "Start n2 again: it will catch up on missed writes."},
	} {
		v := incident{testCluster{nodes: 3}, func(first *request.Status, nodes []request.NodeView, _ *request.Layout) {
			markDown(first, nodes, 1, request.CauseStopped)
			markDown(first, nodes, 2, request.CauseSilent)
			first.Members[1].Votes = false
			first.Members[2].Votes = false
			first.Forced = &ring.Forced{Lost: []ring.NodeID{2, 3}, Returned: tc.returned}
			first.Strangers = tc.waiting
		}}.verdict()

		if len(v.Todo) == 0 || v.Todo[0].Text != tc.want {
			t.Errorf("%s: the steps are %q, want first %q", name, v.Todo, tc.want)
		}
	}
}

func TestVerdict_ZonesWithLinearizableBucket(t *testing.T) {
	f := testCluster{nodes: 4}.facts()
	f.Buckets = append(f.Buckets, Bucket{Name: "stock", Strict: true, Linearizable: true})
	for i, zone := range []string{"a", "b", "a", "b"} {
		f.Layout.Nodes[i].Zone = zone
		f.Nodes[0].Status.Members[i].Zone = zone
	}

	if v := Diagnose(f); !strings.Contains(v.Why, "linearizable buckets, conditional writes, locks and listings fail in 2 of 4") {
		t.Errorf("got %q", v.Why)
	}
}

func TestVerdict_Zones(t *testing.T) {
	const anyNode = "Any node may be switched off."
	for name, tc := range map[string]struct {
		zones           string // one letter for each node
		down            map[int]time.Time
		want            string
		withoutMajority int
	}{
		"one zone":          {zones: "aaaa", want: anyNode},
		"one node per zone": {zones: "abc", want: anyNode},
		"three zones":       {zones: "abcabc", want: anyNode + " The loss of any one zone leaves a majority of every key's replicas."},
		"two zones":         {zones: "abab", want: anyNode + " If zone a fails, conditional writes, locks and listings fail in 2 of 4 partitions."},
		"a large zone":      {zones: "abb", want: anyNode + " If zone b fails, no key can be read or written."},
		"a zone has failed": {
			zones: "abab", down: map[int]time.Time{2: downSince, 4: downSince}, withoutMajority: 2,
			want: "n2 and n4 have been down since 03:04. If one more fails, no key can be read or written. No node of zone b responds. " +
				"Layout, buckets, tokens and settings cannot be changed: 3 of 4 voters must agree.",
		},
	} {
		f := testCluster{nodes: len(tc.zones), down: tc.down}.facts()
		for i, zone := range strings.Split(tc.zones, "") {
			f.Layout.Nodes[i].Zone = zone
			f.Nodes[0].Status.Members[i].Zone = zone
		}

		if v := Diagnose(f); v.Why != tc.want || v.WithoutMajority != tc.withoutMajority {
			t.Errorf("%s: got %q and %d partitions without a majority, want %q and %d", name, v.Why, v.WithoutMajority, tc.want, tc.withoutMajority)
		}
	}
}

func TestVerdict_SingleCopy(t *testing.T) {
	for replicas, wantRemedy := range map[int]bool{1: true, 3: false} {
		f := testCluster{nodes: 4}.facts()
		f.Nodes[0].Status.Replicas = replicas
		if why := Diagnose(f).Why; strings.Contains(why, "henge layout stage replicas 3") != wantRemedy {
			t.Errorf("with %d replicas: %s", replicas, why)
		}
	}
}
