package write_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// A put with a context writes a number if and only if it differs from the one that its client has read, whatever sums and
// starting values others have replaced since.
func TestMerge_PutComparesNumbersWithItsRead(t *testing.T) {
	// A step is an update, or a read, put or delete by the client that it names first.
	for name, tc := range map[string]struct {
		steps []string
		want  string
	}{
		"unchanged after a delete that leaves an increment": {
			[]string{`{"set":{"b":1},"inc":{"n":60}}`, "A read", `{"inc":{"n":10}}`, "A delete", `A put {"b":2,"n":60}`}, `{"b":2,"n":10}`,
		},
		"unchanged after a put that replaces only the starting value": {
			[]string{`{"set":{"n":10}}`, "A read", `{"inc":{"n":50}}`, "B read", `A put {"n":5}`, `B put {"b":2,"n":60}`}, `{"b":2,"n":55}`,
		},
		"changed to the starting value": {
			[]string{`{"set":{"n":0}}`, `{"inc":{"n":60}}`, "A read", `A put {"n":100}`, `A put {"n":0}`}, `{"n":0}`,
		},
		"changed to the starting value with a fraction": {
			[]string{`{"set":{"n":2}}`, `{"inc":{"n":1}}`, "A read", `{"drop":["n"]}`, `A put {"n":2.0}`}, `{"n":2.0}`,
		},
		"unchanged, but with a fraction": {
			[]string{`{"inc":{"n":60}}`, "A read", `{"inc":{"n":10}}`, `A put {"n":60.0}`}, `{"n":70}`,
		},
		"changed to what remains of its read": {
			[]string{`{"set":{"n":10}}`, "A read", `{"inc":{"n":50}}`, "B read", `A put {"n":5}`, `B put {"n":50}`}, `{"n":50}`,
		},
		"nested, and changed to what remains of its read": {
			[]string{`{"set":{"o/n":10}}`, "A read", `{"inc":{"o/n":50}}`, "B read", `A put {"o":{"n":5}}`, `B put {"o":{"n":50}}`}, `{"o":{"n":50}}`,
		},
		"unchanged, but beyond the precision of a float": {
			[]string{`{"inc":{"n":9007199254740993}}`, "A read", `{"set":{"n":0}}`, `A put {"n":9007199254740993.0}`}, `{"n":0}`,
		},
		"changed to the sum of two paths with one CRC-32": {
			[]string{`{"inc":{"buckeroo":1,"plumless":2}}`, "A read", `{"drop":["buckeroo","plumless"]}`, `A put {"buckeroo":3,"plumless":2}`}, `{"buckeroo":3}`,
		},
		"changed to the sum of a later counter": {
			[]string{`{"inc":{"n":1}}`, "A read", `{"drop":["n"]}`, `{"inc":{"n":2}}`, `{"drop":["n"]}`, `A put {"b":1,"n":2}`}, `{"b":1,"n":2}`,
		},
		"changed to the sum that was reset": {
			[]string{`{"set":{"b":1},"inc":{"n":1}}`, "A read", `{"inc":{"n":1}}`, `{"drop":["n"]}`, `A put {"b":1,"n":2}`}, `{"b":1,"n":2}`,
		},
		"new, with the sum of an unread counter": {
			[]string{`{"inc":{"m":1}}`, "A read", `{"inc":{"n":1}}`, `{"drop":["n"]}`, `A put {"m":1,"n":1}`}, `{"m":1,"n":1}`,
		},
		"new, with another sum than an unread counter": {
			[]string{`{"inc":{"m":1}}`, "A read", `{"inc":{"n":1}}`, `{"drop":["n"]}`, `A put {"m":1,"n":2}`}, `{"m":1,"n":2}`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.RunWithBucket(t, ring.PolicyMerge, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
				reads := make(map[string]request.WriteOptions)
				for _, step := range tc.steps {
					switch words := strings.Fields(step); {
					case len(words) == 1:
						must.Do(t, p[0].MergeUpdate(t, key, step, request.WriteOptions{}))
					case words[1] == "read":
						reads[words[0]] = readContext(t, p[0], key)
					case words[1] == "delete":
						must.Get(p[0].Delete(t.Context(), key.Bucket, key.Key, reads[words[0]]))(t)
					default:
						putDocument(t, p[0], key, words[2], reads[words[0]])
					}
				}
				p[0].ExpectValues(t, key, tc.want)
			})
		})
	}
}

// A client reads a counter on one side of a network partition, and writes on the other. Only a reset with the context of that
// read is rejected. One without a context succeeds, and so does a put after a new read.
func TestMerge_CounterAcceptsWritesOnOtherSide(t *testing.T) {
	inPartition(t, `{"a":1}`, `{"a":4,"n":11}`, func(t *testing.T, key storage.Key, one, other *nodetest.Node) {
		must.Do(t, one.MergeUpdate(t, key, `{"inc":{"n":10}}`, request.WriteOptions{}))
		read := readContext(t, one, key)
		if _, err := other.Put(t.Context(), key.Bucket, key.Key, []byte(`{"a":2,"n":0}`), read); !errors.Is(err, request.ErrPrecondition) {
			t.Errorf("the put returned %v", err)
		}
		if _, err := other.Delete(t.Context(), key.Bucket, key.Key, read); !errors.Is(err, request.ErrQuorum) {
			t.Errorf("the delete returned %v", err)
		}

		must.Get(other.Delete(t.Context(), key.Bucket, key.Key, request.WriteOptions{}))(t)
		putDocument(t, other, key, `{"a":3}`, request.WriteOptions{})
		must.Do(t, other.MergeUpdate(t, key, `{"inc":{"n":1}}`, read))
		putDocument(t, other, key, `{"a":4,"n":1}`, readContext(t, other, key))
	})
}
