package kv_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
)

// declared makes a type its own oracle. An edit runs once on a record whose member "x" is renamed to this field, which
// shows where Go puts a declared field, and once through a node on the record with "x", which the type does not know.
type declared struct {
	X int `json:"declared,omitempty"`
}

// editResult compares a stored record with the oracle's. A record with several faults has the last of these.
type editResult int

const (
	right editResult = iota
	failed
	lost
	misplaced
)

func (r editResult) String() string { return [...]string{"right", "error", "lost", "misplaced"}[r] }

// tally counts edits by their editResult.
type tally [4]int

// isNoWorseThan reports whether t has no more errors, lost fields or misplaced fields than bound.
func (t tally) isNoWorseThan(bound tally) bool {
	return t[failed] <= bound[failed] && t[lost] <= bound[lost] && t[misplaced] <= bound[misplaced]
}

// runEdit applies change to a stored record by Update and by CompareAndSwap, and compares each result with the oracle's.
func runEdit[T any](t *testing.T, b kv.Bucket, stored string, change func(*T)) (update, swap editResult) {
	var oracle T
	must.Do(t, json.Unmarshal([]byte(strings.ReplaceAll(stored, `"x":`, `"declared":`)), &oracle))
	change(&oracle)
	want := strings.ReplaceAll(string(must.Get(json.Marshal(oracle))(t)), `"declared":`, `"x":`)

	resultOf := func(got string, err error) editResult {
		if errors.Is(err, henge.ErrBadValue) && got == stored {
			return failed
		}
		must.Do(t, err)

		var values [2]any
		must.Do(t, json.Unmarshal([]byte(got), &values[0]))
		must.Do(t, json.Unmarshal([]byte(want), &values[1]))
		result, hasSameKnownFields := compareWithOracle(values[0], values[1])
		if !hasSameKnownFields {
			t.Fatalf("%s became %s, want %s", stored, got, want)
		}
		return result
	}
	return resultOf(updateStored(t, b, stored, change)), resultOf(swapStored(t, b, stored, change))
}

// swapStored is updateStored with a read and a compare-and-swap.
func swapStored[T any](t *testing.T, b kv.Bucket, stored string, change func(*T)) (string, error) {
	must.Get(kv.Put(t.Context(), b, "k", []byte(stored), henge.WriteOptions{}))(t)
	records := kv.JSON[T]{Bucket: b}
	entry := must.Get(records.Read(t.Context(), "k"))(t)
	change(&entry.Value)
	_, err := records.CompareAndSwap(t.Context(), "k", entry.ETag, entry.Value)
	return string(must.Get(b.Get(t.Context(), "k", henge.ReadOptions{}))(t).Latest()), err
}

func compareWithOracle(got, want any) (result editResult, hasSameKnownFields bool) {
	var gotParts, wantParts []any
	switch want := want.(type) {
	case []any:
		gotParts, _ = got.([]any)
		wantParts = want
	case map[string]any:
		object, _ := got.(map[string]any)
		switch x := object["x"]; {
		case x == want["x"]:
		case x != nil:
			result = misplaced
		case want["x"] != 0.0:
			result = lost
		}

		delete(object, "x")
		delete(want, "x")

		// A struct that omitzero omits in one record can remain in the other, with only "x".
		members := maps.Clone(want)
		maps.Copy(members, object)
		for name, member := range members {
			var omitted any
			if _, isObject := member.(map[string]any); isObject {
				omitted = map[string]any{}
			}
			gotParts = append(gotParts, cmp.Or(object[name], omitted))
			wantParts = append(wantParts, cmp.Or(want[name], omitted))
		}
	default:
		return right, got == want
	}

	hasSameKnownFields = slices.EqualFunc(gotParts, wantParts, func(got, want any) bool {
		partResult, isSame := compareWithOracle(got, want)
		result = max(result, partResult)
		return isSame
	})
	return result, hasSameKnownFields
}

type noteID int

// These structs differ in what can identify them.
type (
	note struct {
		ID   noteID `json:"id"`
		Text string `json:"text"`
		declared
	}
	line struct {
		SKU      string `json:"sku"`
		Quantity int    `json:"qty"`
		declared
	}
	task struct {
		Title  string `json:"title"`
		Status string `json:"status"`
		declared
	}
	comment struct {
		UserID int    `json:"userID"`
		Text   string `json:"text"`
		declared
	}
	sample struct {
		At    time.Time `json:"at"`
		Value int       `json:"value"`
		declared
	}
	cell struct {
		Row    int `json:"row"`
		Column int `json:"column"`
		declared
	}
	address struct {
		Street string `json:"street"`
		City   string `json:"city"`
		Extra  string `json:"extra,omitempty"`
		Floor  int    `json:"floor,omitempty"`
		declared
	}
)

// board has a list, and another to which elements can move.
type board[E any] struct {
	Open []E `json:"open,omitempty"`
	Done []E `json:"done,omitempty"`
}

// listEditor edits lists at random. E is a struct that ends with declared, or a pointer to one.
type listEditor[E any] struct{ *rand.Rand }

// fields returns the fields of an element, without declared.
func (listEditor[E]) fields(element *E) (fields []reflect.Value) {
	v := reflect.ValueOf(element).Elem()
	if v.Kind() == reflect.Pointer && v.IsNil() {
		v.Set(reflect.New(v.Type().Elem()))
	}
	for _, field := range reflect.Indirect(v).Fields() {
		fields = append(fields, field)
	}
	return fields[:len(fields)-1]
}

// set assigns a field. The first has many values, like a title, and the others few, like a status. An ID is unique,
// and never changes.
func (e listEditor[E]) set(element *E, index int) {
	n := 1 + e.IntN(3)
	if index == 0 {
		n = 1 + e.IntN(20)
	}

	switch field := e.fields(element)[index]; {
	case field.Kind() == reflect.String:
		field.SetString("text" + strconv.Itoa(n))
	case field.Type() == reflect.TypeFor[noteID]():
		field.SetInt(cmp.Or(field.Int(), 1+e.Int64N(1e9)))
	case field.Kind() == reflect.Int:
		field.SetInt(int64(n))
	default:
		field.Set(reflect.ValueOf(time.Date(2027, 1, n, 0, 0, 0, 0, time.UTC)))
	}
}

func (e listEditor[E]) setAll(element *E) {
	for index := range e.fields(element) {
		e.set(element, index)
	}
}

func (e listEditor[E]) newElement() (element E) {
	e.setAll(&element)
	return element
}

// submitForm assigns every string, although the user corrects only one field.
func (e listEditor[E]) submitForm(element *E) {
	fields := e.fields(element)
	for _, field := range fields {
		if field.Kind() == reflect.String {
			field.SetString(strings.Clone(field.String()))
		}
	}
	e.set(element, e.IntN(len(fields)))
}

// newRecord returns two to five elements, each with its own "x".
func (e listEditor[E]) newRecord(t *testing.T) string {
	var elements []string
	for i := range 2 + e.IntN(4) {
		known := must.Get(json.Marshal(e.newElement()))(t)
		elements = append(elements, fmt.Sprintf(`%s,"x":%d}`, known[:len(known)-1], i+1))
	}
	return `{"open":[` + strings.Join(elements, ",") + `]}`
}

func (e listEditor[E]) edit(b *board[E]) {
	if len(b.Open) == 0 {
		return
	}

	list := b.Open
	i, j := e.IntN(len(list)), e.IntN(len(list))
	element := list[i]
	setField := func() { e.set(&list[i], e.IntN(len(e.fields(&element)))) }
	byFirstField := func(a, b E) int { return cmp.Compare(fmt.Sprint(e.fields(&a)[0]), fmt.Sprint(e.fields(&b)[0])) }
	edits := []func(){
		setField,
		setField,
		setField,
		func() { e.submitForm(&list[i]) },
		func() { e.setAll(&list[i]) },
		func() { list[i] = e.newElement() },
		func() { list = append(list, e.newElement()) },
		func() { list = slices.Insert(list, i, e.newElement()) },
		func() { list = slices.Delete(list, i, i+1) },
		func() { list = append(list[1:], e.newElement()) },
		func() { list = slices.Insert(slices.Delete(list, i, i+1), j, element) },
		func() { slices.SortStableFunc(list, byFirstField) },
		func() { slices.Reverse(list) },
		func() {
			list = slices.Delete(list, i, i+1)
			b.Done = append(b.Done, element)
		},
	}
	edits[e.IntN(len(edits))]()
	b.Open = list
}

// runRandomEdits runs updates of one to three edits. Their seeds are fixed, because the bounds were measured with them.
func runRandomEdits[E any](t *testing.T, b kv.Bucket, count int) (updates, swaps tally) {
	for seed := range uint64(count) {
		stored := listEditor[E]{rand.New(rand.NewPCG(seed, 1))}.newRecord(t)
		update, swap := runEdit(t, b, stored, func(record *board[E]) {
			editor := listEditor[E]{rand.New(rand.NewPCG(seed, 2))}
			for range 1 + editor.IntN(3) {
				editor.edit(record)
			}
		})
		updates[update]++
		swaps[swap]++
	}
	return updates, swaps
}

// Under random list edits, a compare-and-swap has no more errors, lost fields or misplaced fields than in release 0.14.0,
// and an update no more than were measured when it began to use marks. An update counts as lost if an edit gives all
// the strings of a struct other values, although the rule makes that a new object.
func TestOracle_RandomListEdits(t *testing.T) {
	const fullCount = 1000
	count := seeds.Count(t, fullCount)
	level := 0
	if count == fullCount {
		level = 1
	}

	for _, c := range []struct {
		name             string
		run              func(*testing.T, kv.Bucket, int) (updates, swaps tally)
		released, update [2]tally // at the default level and at the full one
	}{
		{"id", runRandomEdits[note], [2]tally{{100, 0, 0, 0}, {996, 4, 0, 0}}, [2]tally{{100, 0, 0, 0}, {1000, 0, 0, 0}}},
		{"name", runRandomEdits[line], [2]tally{{44, 54, 0, 2}, {431, 542, 5, 22}}, [2]tally{{59, 37, 3, 1}, {554, 404, 26, 16}}},
		{"reference", runRandomEdits[comment], [2]tally{{37, 61, 0, 2}, {390, 591, 4, 15}}, [2]tally{{62, 33, 3, 2}, {641, 310, 21, 28}}},
		{"two strings", runRandomEdits[task], [2]tally{{25, 73, 0, 2}, {281, 704, 3, 12}}, [2]tally{{69, 23, 6, 2}, {716, 210, 67, 7}}},
		{"three strings", runRandomEdits[address], [2]tally{{28, 72, 0, 0}, {329, 668, 3, 0}}, [2]tally{{65, 30, 5, 0}, {706, 247, 47, 0}}},
		{"pointer", runRandomEdits[*task], [2]tally{{25, 73, 0, 2}, {281, 704, 3, 12}}, [2]tally{{98, 0, 0, 2}, {996, 0, 0, 4}}},
		{"time", runRandomEdits[sample], [2]tally{{29, 69, 0, 2}, {323, 658, 3, 16}}, [2]tally{{55, 40, 3, 2}, {508, 436, 31, 25}}},
		{"numbers", runRandomEdits[cell], [2]tally{{25, 73, 0, 2}, {281, 704, 3, 12}}, [2]tally{{53, 43, 2, 2}, {500, 450, 27, 23}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			withAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
				updates, swaps := c.run(t, accounts.Records, count)
				t.Logf("%s: right, error, lost, misplaced: Update %v, CompareAndSwap %v", c.name, updates, swaps)
				if !updates.isNoWorseThan(c.update[level]) || !swaps.isNoWorseThan(c.released[level]) {
					t.Errorf("%s: want at most %v for Update, and %v for CompareAndSwap", c.name, c.update[level], c.released[level])
				}
			})
		})
	}
}
