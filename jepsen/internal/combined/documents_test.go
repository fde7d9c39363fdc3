package combined

import (
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/history"
)

// document is a value in the merge bucket. Each update adds its ID to the set and increments the counter. It may
// also set a field with a TTL, which is named after the ID.
type document struct {
	Count    int64           `json:"count"`
	Elements []string        `json:"elements"`
	Fields   map[string]bool `json:"fields"`
}

const maxUpdateAttempts = 8

// editDocument sends an update. Every third one also removes an element that it has read.
func editDocument(c *session) {
	c.bucket = documentBucket
	var removes string
	var options henge.WriteOptions
	if c.r.IntN(3) == 0 {
		if value, ok := c.readAndThink(); ok && len(c.last.shown) > 0 {
			removes = pick(c.r, c.last.shown...).id
			options.Context = pick(c.r, "", value.Context)
		}
	}

	o := c.start(history.Update, c.key)
	edits := []henge.Edit{henge.Inc("count", 1), henge.Add("elements", o.id)}
	options.OpID = o.id
	if removes != "" {
		o.removes, o.hasContext = removes, options.Context != ""
		edits = append(edits, henge.Remove("elements", removes))
		o.seen = []version{{id: removes}}
	}

	if c.enabled[withFieldTTLs] && c.r.IntN(2) == 0 {
		o.ttl = drawTTL(c.r)
		edits = append(edits, henge.Set("fields/"+o.id, true), henge.Expire("fields/"+o.id, o.ttl))
	}

	// Retry on other nodes with the same idempotency key, under which the update must count once. Few outcomes then
	// remain unknown, so the checker's bounds on the counter are tight.
	for attempt, mayBeStored := 0, false; attempt < maxUpdateAttempts; attempt++ {
		var receipt henge.Receipt
		err := c.callBucket(func(b kv.ExtendedBucket) (err error) {
			receipt, err = b.MergeWith(c.ctx, c.key, c.writeOptions(options), edits...)
			return err
		})
		c.finishWrite(o, receipt, err)

		c.lab.Sometimes.SawIf(mayBeStored && o.isOK(), "a document update was retried")
		if mayBeStored && !o.isOK() {
			o.outcome = history.Info
		}
		mayBeStored = o.mayHaveEffect()
		if o.isOK() || !mayBeStored {
			return
		}

		time.Sleep(between(c.r, 0, time.Duration(attempt+1)*time.Second))
		c.node = c.drawNode(c.r)
	}
}

// checkDocuments checks that every increment counts once, and that a set has what was added and not removed.
func checkDocuments(m *model, result *checker.Result) {
	for _, k := range m.keysOf(documentBucket) {
		for _, read := range k.reads {
			result.Stats["reads"]++
			var required, possible int64
			for _, o := range k.updates {
				if o.mayHaveEffect() && o.began <= read.ended {
					possible++
				}
				if mustSee(read, o) {
					required++
				}
				checkElement(result, k, read, o)
				if o.ttl > 0 {
					m.checkField(result, read, o)
				}
			}

			if read.number < required || read.number > possible {
				report(result, fmt.Sprintf("%v returned the count %d, but %d to %d increments took effect", read, read.number, required, possible), read)
			}
		}
	}
}

// checkElement checks whether a read is right about the element that one update has added.
func checkElement(result *checker.Result, k *keyHistory, read, add *operation) {
	isShown := slices.ContainsFunc(read.shown, func(v version) bool { return v.id == add.id })
	if isShown && !add.mayHaveEffect() {
		report(result, fmt.Sprintf("%v returned the element of %v, which was rejected", read, add), add, read)
	}

	mayBeRemoved := false
	for _, o := range k.updates {
		if o.removes != add.id {
			continue
		}
		mayBeRemoved = mayBeRemoved || o.mayHaveEffect()
		if isShown && (o.hasContext || mustSee(o, add)) && mustSee(read, o) {
			report(result, fmt.Sprintf("%v returned an element that %v had removed", read, o), add, o, read)
		}
	}

	if !isShown && !mayBeRemoved && mustSee(read, add) {
		report(result, fmt.Sprintf("%v lacks the element of %v", read, add), add, read)
	}
}

// checkField checks that a read returns the field of an update until its TTL ends, and no longer.
func (m *model) checkField(result *checker.Result, read, set *operation) {
	result.Stats["fields"]++
	earliest, latest := m.expiryRange(set)
	judgedAt := max(read.ended, read.asOf)

	// A feed consumer keeps a document as its last event had it, because expiry produces no event.
	hasExpired := latest+m.clockError(judgedAt) < read.began && read.feature != "feeds"
	isLive := judgedAt < earliest-m.clockError(judgedAt)
	switch isShown := read.fields[set.id]; {
	case isShown && hasExpired:
		report(result, fmt.Sprintf("%v returned the field of %v, which had expired by %v", read, set, latest), set, read)
	case !isShown && isLive && mustSee(read, set):
		report(result, fmt.Sprintf("%v lacks the field of %v, which expires after %v", read, set, earliest), set, read)
	}
}
