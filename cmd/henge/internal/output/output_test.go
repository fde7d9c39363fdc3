package output

import (
	"bytes"
	"errors"
	"flag"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/feature/diagnosis"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// To regenerate the golden files, run go test -run Golden -update.
var update = flag.Bool("update", false, "write the golden files")

var sampleTime = time.Date(2026, 1, 2, 3, 4, 5, 6_000_000, time.UTC)

// A receipt says where the write is stored, without making a healthy result look like a failure.
func TestReceipt_Durability(t *testing.T) {
	for want, r := range map[string]Receipt{
		"on 2 disks, 1 more in the background": {Replicas: 3, Acks: 2, Durable: 2},
		"on 3 disks":                           {Replicas: 3, Acks: 3, Durable: 3},
		"on 1 disk":                            {Replicas: 1, Acks: 1, Durable: 1},
		"on 2 disks, hinted for 1 node that did not respond":           {Replicas: 3, Acks: 2, Durable: 2, Hinted: 1},
		"on 1 disk, in memory on 2 nodes":                              {Replicas: 3, Acks: 3, Durable: 1},
		"in memory on 1 node, hinted for 2 nodes that did not respond": {Replicas: 3, Acks: 1, Hinted: 2},
	} {
		if got := r.durability(); got != want {
			t.Errorf("%+v: %q, want %q", r, got, want)
		}
	}
}

func sampleReceipt() request.Receipt {
	return request.Receipt{
		Replicas: 3, Need: 2, Acks: 3, Primary: 2, Durable: 3, Hinted: 1, ETag: "e1", Context: "ctx", OpID: "op", Siblings: 1,
		Results: []request.ReplicaResult{{Node: 1, Name: "n1", Role: request.Primary, Result: request.ResultOK, Elapsed: 1500 * time.Microsecond}},
	}
}

func sampleSiblings() request.Value {
	return request.Value{
		Context: "ctx", ETag: "e1", Answers: request.Answers{Need: 2, Got: 2, Primary: 2},
		Siblings: []request.Sibling{
			{ID: "s1", ContentType: "text/plain", Modified: sampleTime, Size: 60, Data: []byte("milk\nand " + strings.Repeat("bread ", 10))},
			{ID: "s2", Modified: sampleTime, Size: 2, Data: []byte{0xff, 0}},
		},
	}
}

func sampleStatus() *Status {
	name := ring.Name{Era: ring.Era{}, Version: 3}
	first := &request.Status{
		Node: 1, Name: "n1", Version: "v1", Cluster: "c1", Document: name, Ready: true, Replicas: 3, Parts: 256,
		Changing: true, Buckets: []string{"default", "b"}, Alarms: []string{"clock is off by 3s"},
		Members: []request.MemberStatus{
			{ID: 1, Name: "n1", Zone: "z1", Weight: 100, Votes: true, HTTP: "127.0.0.1:7420", Health: "up", Document: name, Partitions: 256},
			{ID: 2, Name: "n2", Zone: "z2", Weight: 250, Votes: true, HTTP: "127.0.0.1:7430", Health: "up", Document: name, Partitions: 256, Going: ring.Leaves},
			{ID: 3, Name: "n3", Weight: 100, Votes: true, HTTP: "127.0.0.1:7440", Health: "down", Reason: "connection refused", Since: sampleTime, Partitions: 256},
			{ID: 4, Name: "n4", Weight: 100, Votes: true, Health: "up", Document: name},
			{ID: 5, Name: "n4", Weight: 100, Votes: true, Health: "up", Document: name},
		},
		Hints: request.HintStatus{Count: 12, Oldest: 90 * time.Second, Targets: []request.HintTarget{{Node: 3, Name: "n3", Count: 12}}},
		Governor: &request.Governor{
			MiBps: 64, Factor: 0.125, Cut: true,
			Requests: []request.GovernedRequest{{Verb: "write", Normal: 5 * time.Millisecond, Recent: 12 * time.Millisecond}},
			Classes:  []request.GovernedClass{{Class: "hints", Bytes: 9, Waits: 1}, {Class: "transfers", Paused: true}},
		},
		Dirty: request.DirtyStatus{Segments: 7, Oldest: 3 * time.Second},
		Disk:  &request.Disk{Free: 29 << 30, Total: 100 << 30, Mark: 256 << 20},
	}
	second := &request.Status{Node: 2, Name: "n2", Waiting: "not ready: waiting for the cluster state", Alarms: first.Alarms}
	s := &Status{Now: sampleTime.Add(time.Hour), Views: []View{
		{request.NodeView{ID: 1, Name: "n1", Status: first}, "http://127.0.0.1:7420"},
		{request.NodeView{ID: 2, Name: "n2", Status: second}, "http://127.0.0.1:7430"},
		{request.NodeView{ID: 3, Name: "n3", Error: "connection refused"}, "http://127.0.0.1:7440"},
	}}
	diagnose(s)
	return s
}

func viewOf(s *request.Status) View {
	return View{ID: s.Node, Name: s.Name, Status: s}
}

// diagnose sets the verdict from the status's views, for a cluster without buckets.
func diagnose(s *Status) {
	f := diagnosis.Facts{Now: s.Now}
	for _, v := range s.Views {
		f.Nodes = append(f.Nodes, v.NodeView)
	}
	s.SetVerdict(diagnosis.Diagnose(f))
}

func quietStatus() *Status {
	s := sampleStatus()
	s.Views = s.Views[:1]
	s.Views[0].Status.Members = s.Views[0].Status.Members[:4]
	s.Views[0].Status.Dirty = request.DirtyStatus{}
	s.Views[0].Status.Hints, s.Views[0].Status.Alarms, s.Views[0].Status.Changing = request.HintStatus{}, nil, false
	s.Views[0].Status.Governor = &request.Governor{MiBps: 64, Factor: 1}
	diagnose(s)
	return s
}

// bootstrappingStatus returns the status of a node that is waiting for bootstrap.
func bootstrappingStatus() *Status {
	first := &request.Status{Node: 1, Name: "n1", Version: "v1", Waiting: "not ready: 1 of 3 nodes found"}
	s := &Status{Views: []View{viewOf(first)}}
	diagnose(s)
	return s
}

func sampleExplanation() request.Explanation {
	sibling := request.SiblingState{Dot: "a1:3", Stamp: "1", Modified: sampleTime, Size: 5, Shown: true}
	return request.Explanation{
		Bucket: "default", Key: "color", Position: "00ff00ff00ff00ff", Partition: 7, Segment: 9, Document: ring.Name{Version: 3},
		Phase: ring.PhaseCopy, Next: []ring.NodeID{1, 3},
		Preference: []request.PreferenceNode{
			{Node: 1, Name: "n1", Zone: "z1", Weight: 100, Role: request.Primary, Health: "up"},
			{Node: 2, Name: "n2", Zone: "z2", Weight: 250, Role: request.Primary, Health: "down"},
			{Node: 3, Name: "n3", Weight: 100, Role: request.Fallback, Health: "up"},
		},
		Replicas: []request.ReplicaState{
			{Node: 1, Name: "n1", Role: request.Primary, Result: request.ResultOK, Digest: "d1", Siblings: []request.SiblingState{
				sibling, {Dot: "a2:1", Modified: sampleTime, Size: 5}, {Dot: "a3:1", Modified: sampleTime, Tombstone: true, Shown: true},
			}},
			{Node: 2, Name: "n2", Role: request.Primary, Result: request.ResultUnreachable, Detail: "connection refused"},
			{Node: 3, Name: "n3", Role: request.Fallback, Result: request.ResultOK, Hint: &request.HintState{
				Targets: []ring.NodeID{2, 9}, Noted: []ring.NodeID{1}, Age: 1500 * time.Millisecond, Siblings: []request.SiblingState{sibling},
			}},
		},
		Answers: []request.WouldAnswer{
			{R: 1, Found: true, Values: []string{"a1:3"}, Complete: false}, {R: 2, Complete: true}, {R: 3, Error: "quorum not met"},
		},
		Summary: &request.KeySummary{
			State: request.KeyValue, Values: []request.ValueState{{ID: "a1-3", Size: 5, Data: []byte("green")}},
			Text: "The key has one value.", Reads: "A read with R=1 can be stale, as when it reaches only n1.",
			Behind: []request.OutdatedReplica{{
				State: request.KeyValue, Values: []request.ValueState{{ID: "a2-1", Size: 1 << 20}},
				Name: "n1", Text: "n1 is behind: it has an outdated value.",
			}},
		},
	}
}

func TestOutput_Golden(t *testing.T) {
	quorum := &request.QuorumError{
		Op: "put", Bucket: "default", Key: "k", Outcome: request.Unknown, Need: 2, Got: 1,
		Replicas: []request.ReplicaResult{{Node: 1, Name: "n1", Role: request.Primary, Result: request.ResultTimeout, Detail: "100ms"}},
	}
	crowded := sampleReceipt()
	crowded.Siblings = 2
	human := func(w func(io.Writer) error) func(*bytes.Buffer) error {
		return func(b *bytes.Buffer) error { return w(b) }
	}
	asJSON := func(v any) func(*bytes.Buffer) error {
		return func(b *bytes.Buffer) error { return Printer{Out: b, Format: JSON}.Result(v, nil) }
	}
	cases := map[string]func(*bytes.Buffer) error{
		"plan.txt":         human(func(w io.Writer) error { return Plan(w, samplePlan()) }),
		"layout.txt":       human(func(w io.Writer) error { return Layout(w, sampleLayout()) }),
		"put.txt":          human(ReceiptOf("put", "default", "color", sampleReceipt()).WriteText),
		"put-siblings.txt": human(ReceiptOf("put", "b", "it's odd\n", crowded).WriteText),
		"delete.txt":       human(ReceiptOf("delete", "default", "color", sampleReceipt()).WriteText),
		"put.json":         asJSON(ReceiptOf("put", "default", "color", sampleReceipt())),
		"siblings.txt":     human(func(w io.Writer) error { return Siblings(w, "carts", "ann", sampleSiblings()) }),
		"value.json":       asJSON(ValueOf("carts", "ann", sampleSiblings())),
		"status.txt":       human(sampleStatus().WriteText),
		"status-quiet.txt": human(quietStatus().WriteText),
		"status-new.txt":   human(bootstrappingStatus().WriteText),
		"status.json":      asJSON(sampleStatus()),
		"explain.txt":      human(func(w io.Writer) error { return Explanation(w, sampleExplanation()) }),
		"failure.txt":      human(func(w io.Writer) error { return WriteError(w, Human, quorum) }),
		"failure.json":     human(func(w io.Writer) error { return WriteError(w, JSON, quorum) }),
		"usage.json":       human(func(w io.Writer) error { return WriteError(w, JSON, exit.With(exit.Usage, errors.New("no such flag"))) }),
	}
	for name, show := range cases {
		t.Run(name, func(t *testing.T) {
			var b bytes.Buffer
			must.Do(t, show(&b))
			checkGolden(t, name, b.Bytes())
		})
	}
}

// checkGolden compares got with a file in testdata.
func checkGolden(t *testing.T, name string, got []byte) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		must.Do(t, os.WriteFile(path, got, 0o600))
	}
	want := must.Get(os.ReadFile(path))(t)
	if !bytes.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestKey_QuotesUnprintable(t *testing.T) {
	for key, want := range map[string]string{
		"plain": "plain", "größe": "größe", "a b": "a b", "two\nlines": `"two\nlines"`, "\xff": `"\xff"`,
		`"quoted`: `"\"quoted"`, "\x1b[2J": `"\x1b[2J"`,
	} {
		if got := Key(key); got != want {
			t.Errorf("%q is shown as %s, want %s", key, got, want)
		}
	}
}

func TestFormat_Set(t *testing.T) {
	var f Format
	if err := f.Set("json"); err != nil || f != JSON {
		t.Errorf("json was rejected: %v", err)
	}
	if err := f.Set("xml"); err == nil {
		t.Error("xml was accepted")
	}
}

func sampleSteps() []request.LayoutStep {
	zone := "z 4"
	return []request.LayoutStep{
		{Verb: ring.VerbAdd, Node: "n4", Weight: 50, Zone: &zone}, {Verb: ring.VerbReplace, Node: "n1", With: "n5", Expel: true},
	}
}

func samplePlan() request.Plan {
	return request.Plan{
		Hash: "5f2c", Document: ring.Name{Version: 3}, Steps: sampleSteps(), Partitions: 60, Moves: 64, Bytes: 3 << 30, Time: 95*time.Second + 1,
		Before: request.Balance{}, After: request.Balance{Low: -0.5, High: 0.25}, LowestReplicas: 2, LowestZones: 2,
		Warnings: []string{"n1 was last known to keep 3 hints"}, Refusals: []string{"n4 needs 2.1 GiB more disk space"},
		Nodes: []request.PlanNode{
			{ID: 1, Name: "n1", Zone: "z1", Weight: 100, Going: ring.Expelled, Before: 64, Loses: 64},
			{ID: 2, Name: "n2", Weight: 100, Before: 64, After: 60, Loses: 4, BytesOut: 200, Free: 5 << 40},
			{ID: 3, Name: "n3", Weight: 100, Going: ring.Leaves, Before: 4, Loses: 4, BytesOut: 1536},
			{ID: 4, Name: "n4", Zone: "z 4", Weight: 50, After: 32, Gains: 32, BytesIn: 3 << 30, Free: 1 << 30},
		},
	}
}

func sampleLayout() request.Layout {
	return request.Layout{
		Document: ring.Name{Version: 3}, Partitions: 2, Replicas: [][]int{{0, 1}, {1, 7}}, Staged: sampleSteps()[:1], Left: []string{"n0"},
		Nodes: []request.LayoutNode{{ID: 1, Name: "n1", HTTP: "127.0.0.1:7420", Up: true}, {ID: 2, Name: "n2"}},
		Change: &request.ChangeStatus{
			Applied: 2, Steps: sampleSteps()[1:], Paused: true, Partitions: 2, Phases: map[ring.Phase]int{ring.PhaseSteady: 1, ring.PhaseCopy: 1},
			Nodes: []request.ChangeNode{
				{ID: 1, Name: "n1", Going: ring.Leaves, Partitions: 2, Done: 1, Holds: 1, Leftovers: 7, Sent: 300},
				{ID: 2, Name: "n2", Going: ring.Leaves, Silent: true, Partitions: 2},
				{ID: 3, Name: "n3", Going: ring.Leaves, Partitions: 2, Done: 2},
				{ID: 5, Name: "n5", Partitions: 2, Done: 1, Bytes: 2048, Moved: 1024, Rate: 512, Left: 2 * time.Second},
			},
			Waiting: []string{"n2 has not answered for 9s, and the change is waiting for it"},
		},
	}
}
