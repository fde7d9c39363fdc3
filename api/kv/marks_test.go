package kv_test

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
)

const twoLogins = `[{"at":"08:00","ip":"a","x":1},{"at":"09:00","ip":"b","x":2}]`

func storedText(t *testing.T, b kv.Bucket) string {
	return string(must.Get(b.Get(t.Context(), "k", henge.ReadOptions{}))(t).Latest())
}

// The error for an unclear object has its path and the remedies.
func TestMarks_ErrorNamesRemedies(t *testing.T) {
	withAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		_, err := swapStored(t, accounts.Records, `{"cards":[{"last4":"1111","x":1}]}`, func(p *profile) { p.Cards[0].Last4 = "2" })
		wantError(t, err, henge.ErrBadValue)
		for _, want := range []string{`"/cards/0"`, "Update", `json:",embed"`} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("the error lacks %s: %v", want, err)
			}
		}
	})
}

// Marks are found through embedded structs, type parameters, arrays, the keys of any map, and interfaces.
func TestMarks_Types(t *testing.T) {
	type Place struct{ Street, City string }
	type embedding struct {
		*Place
		login
	}
	type holder struct {
		Tasks []task `json:"tasks,omitempty"`
		Last  any    `json:"last,omitempty"`
	}
	const twins = `[{"title":"a","status":"b","x":1},{"title":"a","status":"b","x":2}]`
	const swapped = `[{"title":"a","status":"b","x":2},{"title":"a","status":"b","x":1}]`

	withAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		b := accounts.Records
		wantUpdate(t, b, "embedded", `[{"x":1},{"City":"a","x":2}]`, func(l *[]embedding) { slices.Reverse(*l) },
			`[{"Street":"","City":"a","at":"","ip":"","x":2},{"at":"","ip":"","x":1}]`)
		wantUpdate(t, b, "generic", `{"field":`+twins+`}`, func(c *counted[[]task]) { slices.Reverse(c.Field) }, `{"field":`+swapped+`,"count":0}`)
		wantUpdate(t, b, "array", twins, func(a *[2]task) { slices.Reverse(a[:]) }, swapped)
		wantUpdate(t, b, "pointers", twins, func(l **[]*task) { slices.Reverse(**l) }, swapped)
		wantUpdate(t, b, "numeric keys", `{"7":`+twins+`}`, func(m *map[int][2]task) {
			(*m)[7] = [2]task{(*m)[7][1], (*m)[7][0]}
		}, `{"7":`+swapped+`}`)
		wantUpdate(t, b, "interface", `{"tasks":`+twins+`}`, func(h *holder) { *h = holder{Last: h.Tasks[1]} },
			`{"last":{"title":"a","status":"b","x":2}}`)
	})
}

// A function sees no difference in marked strings, and those that it keeps stay valid and identify nothing in a later run.
func TestMarks_KeptStrings(t *testing.T) {
	const stored = `{"visa":{"brand":"visa","last4":"1111","x":1},"ship":{"x":2}}`
	withAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		b := accounts.Records
		var kept brandedCard
		wantUpdate(t, b, "first run", stored, func(p *profile) {
			kept = *p.Visa
			if p.Ship != (address{}) {
				t.Errorf("an empty struct is %+v", p.Ship)
			}
		}, stored)

		runtime.GC()
		wantUpdate(t, b, "later run", stored, func(p *profile) { p.Visa = &brandedCard{Brand: kept.Brand, Last4: "2222"} },
			`{"visa":{"brand":"visa","last4":"2222"},"ship":{"x":2}}`)
		if kept != (brandedCard{Brand: "visa", Last4: "1111"}) {
			t.Errorf("the kept card is %+v", kept)
		}
	})
}

// A value from outside the update has none of its pointers, so an edit of it must not pass for a replacement.
func TestMarks_ValueFromOutside(t *testing.T) {
	withAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		var outside []*login
		must.Do(t, json.Unmarshal([]byte(twoLogins), &outside))
		replace := func(l *[]*login) { *l = outside }
		wantUpdate(t, accounts.Records, "unchanged", twoLogins, replace, twoLogins)
		outside[0].IP = "c"
		wantUpdate(t, accounts.Records, "edited", twoLogins, replace, rejected)
	})
}

// sharedDefaults is memory that every decoded settings refers to.
var sharedDefaults = []task{{Title: "a", Status: "b"}}

type settings struct {
	Defaults []task `json:"defaults"`
	Own      task   `json:"own"`
}

func (s *settings) UnmarshalJSON(data []byte) error {
	type plain settings
	err := json.Unmarshal(data, (*plain)(s))
	s.Defaults = sharedDefaults
	return err
}

// Marking does not write to memory that an unmarshaller has supplied, because other goroutines may read it.
func TestMarks_SharedMemory(t *testing.T) {
	before := reflect.ValueOf(sharedDefaults[0].Title).Pointer()
	withAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		wantUpdate(t, accounts.Records, "settings", `{"own":{"title":"a","status":"b","x":1}}`, func(s *settings) { s.Own.Status = "c" },
			`{"defaults":[{"title":"a","status":"b"}],"own":{"title":"a","status":"c","x":1}}`)
	})
	if reflect.ValueOf(sharedDefaults[0].Title).Pointer() != before {
		t.Error("the update has assigned a string of the shared defaults")
	}
}

// Each run of a function has its own marks, whether it is a retry, shares its write, or claims a unique value.
func TestMarks_RepeatedRuns(t *testing.T) {
	rotate := func(l []login, _ bool) ([]login, error) {
		l[0].IP += "!"
		return append(l[1:], l[0]), nil
	}
	const rotated = `[{"at":"09:00","ip":"b","x":2},{"at":"08:00","ip":"a!","x":1}]`

	withAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		b := accounts.Records
		put := func(text string) { must.Get(kv.Put(t.Context(), b, "k", []byte(text), henge.WriteOptions{}))(t) }
		update := func(ctx context.Context, b kv.Bucket) error {
			_, err := kv.JSON[[]login]{Bucket: b}.UpdateWith(ctx, "k", kv.UpdateOptions{}, rotate)
			return err
		}

		put(strings.ReplaceAll(twoLogins, `"x"`, `"y"`))
		must.Do(t, update(t.Context(), &racingBucket{b, func() { put(twoLogins) }}))
		if got := storedText(t, b); got != rotated {
			t.Errorf("a retry stored %s", got)
		}

		put(twoLogins)
		unique := kv.Unique[[]login]{Records: b, Claims: accounts.Claims, Value: func(l []login) string { return l[0].IP }}
		must.Do(t, unique.Update(t.Context(), "k", rotate))
		if got := storedText(t, b); got != rotated {
			t.Errorf("Unique stored %s", got)
		}

		put(twoLogins)
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				if err := update(t.Context(), b); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if got := storedText(t, b); got != `[{"at":"08:00","ip":"a!!!!","x":1},{"at":"09:00","ip":"b!!!!","x":2}]` {
			t.Errorf("concurrent updates stored %s", got)
		}
	})
}

// An object has the unknown fields of the sibling from which Merge has taken it, and of those that have it too.
func TestMarks_Siblings(t *testing.T) {
	mergeProfiles := func(all []profile) (merged profile, err error) {
		for _, p := range all {
			if p.Visa.Last4 == "2222" {
				merged.Visa = p.Visa
			}
			merged.Logins = append(merged.Logins, p.Logins...)
		}
		slices.SortFunc(merged.Logins, func(a, b login) int { return strings.Compare(a.At, b.At) })
		merged.Logins = slices.Compact(merged.Logins)
		return merged, nil
	}

	forEachBucket(t, func(t *testing.T, b kv.Bucket) {
		putSiblings(t, b, "k",
			`{"visa":{"brand":"visa","last4":"1111","x":1},"logins":[{"at":"1","ip":"a","x":1},{"at":"2","ip":"a"}]}`,
			`{"visa":{"brand":"visa","last4":"2222","x":2},"logins":[{"at":"2","ip":"a","x":2},{"at":"3","ip":"a","x":3}]}`)
		must.Get(kv.JSON[profile]{Bucket: b, Merge: mergeProfiles}.Update(t.Context(), "k", func(p profile) (profile, error) {
			p.Logins[2].IP = "b"
			return p, nil
		}))(t)

		const want = `{"visa":{"brand":"visa","last4":"2222","x":2},"logins":[{"at":"1","ip":"a","x":1},{"at":"2","ip":"a","x":2},{"at":"3","ip":"b","x":3}]}`
		if got := storedText(t, b); got != want {
			t.Errorf("stored %s, want %s", got, want)
		}
	})
}

// BenchmarkUpdate_LongList shows that the time per element does not depend on the length of a list.
func BenchmarkUpdate_LongList(b *testing.B) {
	node := must.Get(henge.OpenInMemory(b.Context(), henge.Options{Partitions: 8}))(b)
	defer func() { must.Do(b, node.Close()) }()
	records := kv.JSON[profile]{Bucket: withLongTimeout(node.Bucket("lists"))}

	for _, c := range []struct {
		name, element string
		change        func(*profile)
	}{
		{"tasks", `{"title":"t%d","status":"open","x":1}`, func(p *profile) { slices.Reverse(p.Tasks) }},
		{"logins", `{"at":"t%d","ip":"a","x":1}`, func(p *profile) { p.Logins = slices.Repeat([]login{{At: "b", IP: "b"}}, len(p.Logins)) }},
		{"cells", `{"row":%d,"column":1,"x":1}`, func(p *profile) {
			for i := range p.Cells {
				p.Cells[i].Column++
			}
		}},
		{"sorted", `{"title":"t%d","status":"open","x":1}`, func(p *profile) { p.Sorted = p.Sorted[1:] }},
	} {
		for _, length := range []int{1000, 16000} {
			elements := make([]string, length)
			for i := range elements {
				elements[i] = fmt.Sprintf(c.element, i+1)
			}
			stored := fmt.Appendf(nil, `{%q:[%s]}`, c.name, strings.Join(elements, ","))

			b.Run(fmt.Sprintf("%s/%d", c.name, length), func(b *testing.B) {
				for b.Loop() {
					must.Get(kv.Put(b.Context(), records.Bucket, "k", stored, henge.WriteOptions{}))(b)
					must.Get(records.Update(b.Context(), "k", func(p profile) (profile, error) {
						c.change(&p)
						return p, nil
					}))(b)
				}
				b.ReportMetric(float64(b.Elapsed())/float64(b.N*length), "ns/element")
			})
		}
	}
}
