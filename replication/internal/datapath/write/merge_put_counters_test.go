package write_test

import (
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/must"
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
