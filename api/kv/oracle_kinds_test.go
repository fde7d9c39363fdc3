package kv_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/api/kv"
)

type (
	card struct {
		Last4 string `json:"last4"`
		declared
	}
	brandedCard struct {
		Brand string `json:"brand"`
		Last4 string `json:"last4"`
		declared
	}
	login struct {
		At string `json:"at"`
		IP string `json:"ip"`
		declared
	}
	team struct {
		Name string  `json:"name"`
		Home address `json:"home"`
		declared
	}
)

// profile has a field for each kind of edit.
type profile struct {
	Card     *card           `json:"card,omitempty"`
	Visa     *brandedCard    `json:"visa,omitempty"`
	Spare    card            `json:"spare,omitzero"`
	Ship     address         `json:"ship,omitzero"`
	Bill     address         `json:"bill,omitzero"`
	Line     line            `json:"line,omitzero"`
	Cell     cell            `json:"cell,omitzero"`
	Note     note            `json:"note,omitzero"`
	Logins   []login         `json:"logins,omitempty"`
	Lines    []line          `json:"lines,omitempty"`
	Cards    []card          `json:"cards,omitempty"`
	Notes    []note          `json:"notes,omitempty"`
	Comments []comment       `json:"comments,omitempty"`
	Samples  []sample        `json:"samples,omitempty"`
	Cells    []cell          `json:"cells,omitempty"`
	Teams    []team          `json:"teams,omitempty"`
	Tasks    []task          `json:"tasks,omitempty"`
	Done     []task          `json:"done,omitempty"`
	ByName   map[string]task `json:"byName,omitempty"`
	Sorted   sortedTasks     `json:"sorted,omitempty"`
	Checked  []checkedTask   `json:"checked,omitempty"`
}

// sortedTasks is written in the order of its titles.
type sortedTasks []task

func (s sortedTasks) MarshalJSON() ([]byte, error) {
	return json.Marshal(slices.SortedFunc(slices.Values(s), func(a, b task) int { return strings.Compare(a.Title, b.Title) }))
}

// checkedTask decodes itself.
type checkedTask task

func (c *checkedTask) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, (*task)(c)) }

// Each kind of edit has the listed result in an update. In total, a compare-and-swap has no more errors, lost fields or
// misplaced fields than in release 0.14.0.
func TestOracle_KindsOfEdit(t *testing.T) {
	released := tally{19, 29, 3, 9}

	const (
		oneCard  = `{"card":{"last4":"1111","x":1}}`
		visa     = `{"visa":{"brand":"visa","last4":"1111","x":1}}`
		spare    = `{"spare":{"last4":"1111","x":1}}`
		ship     = `{"ship":{"street":"1 Mill Rd","city":"York","x":1}}`
		both     = `{"ship":{"street":"1 Mill Rd","city":"York","x":1},"bill":{"street":"9 Quay St","city":"Hull","x":2}}`
		logins   = `{"logins":[{"at":"08:00","ip":"a","x":1},{"at":"09:00","ip":"b","x":2}]}`
		lines    = `{"lines":[{"sku":"tea","qty":1,"x":1},{"sku":"rum","qty":2,"x":2},{"sku":"jam","qty":3,"x":3}]}`
		cards    = `{"cards":[{"last4":"1111","x":1}]}`
		notes    = `{"notes":[{"id":1,"text":"a","x":1},{"id":2,"text":"b","x":2}]}`
		comments = `{"comments":[{"userID":1,"text":"a","x":1},{"userID":2,"text":"b","x":2}]}`
		samples  = `{"samples":[{"at":"2027-01-01T00:00:00Z","value":1,"x":1},{"at":"2027-01-02T00:00:00Z","value":2,"x":2}]}`
		cells    = `{"cells":[{"row":1,"column":2,"x":1},{"row":3,"column":4,"x":2}]}`
		teams    = `{"teams":[{"name":"a","home":{"street":"1 Mill Rd","city":"York"},"x":1}]}`
		taskList = `[{"title":"c","status":"open","x":1},{"title":"a","status":"open","x":2},{"title":"b","status":"late","x":3}]`
		tasks    = `{"tasks":` + taskList + `}`
		twins    = `{"tasks":[{"title":"a","status":"open","x":1},{"title":"a","status":"open","x":2}]}`
		byName   = `{"byName":{"ann":{"title":"a","status":"open","x":1}}}`
	)
	finish := func(p *profile) {
		p.Done = append(p.Done, p.Tasks[0])
		p.Tasks = p.Tasks[1:]
	}
	submitTask := func(t *task, title, status string) { t.Title, t.Status = title, status }
	byTitle := func(a, b task) int { return strings.Compare(a.Title, b.Title) }
	later := time.Date(2027, 1, 3, 0, 0, 0, 0, time.UTC)

	cases := []struct {
		name, stored string
		change       func(*profile)
		want         editResult
	}{
		// Objects outside a list.
		{"new card", oneCard, func(p *profile) { p.Card = &card{Last4: "2222"} }, right},
		{"corrected card", oneCard, func(p *profile) { p.Card.Last4 = "1112" }, right},
		{"card overwritten behind its pointer", oneCard, func(p *profile) { *p.Card = card{Last4: "2222"} }, misplaced},
		{"second Visa card", visa, func(p *profile) { p.Visa = &brandedCard{Brand: "visa", Last4: "2222"} }, right},
		{"form behind a pointer", visa, func(p *profile) { p.Visa.Brand, p.Visa.Last4 = "visa", "1112" }, right},
		{"only string", spare, func(p *profile) { p.Spare.Last4 = "1112" }, failed},
		{"only string beside a number", `{"line":{"sku":"tea","qty":1,"x":1}}`, func(p *profile) { p.Line.SKU = "rum" }, right},
		{"numbers", `{"cell":{"row":1,"column":2,"x":1}}`, func(p *profile) { p.Cell.Row++ }, right},
		{"other id", `{"note":{"id":1,"text":"a","x":1}}`, func(p *profile) { p.Note = note{ID: 2, Text: "a"} }, right},
		{"new address", ship, func(p *profile) { p.Ship = address{Street: "9 Quay St", City: "Hull"} }, right},
		{"cleared address", ship, func(p *profile) { p.Ship = address{} }, right},
		{"corrected street", ship, func(p *profile) { p.Ship.Street = "2 Mill Rd" }, right},
		{"street and city", ship, func(p *profile) { p.Ship.Street, p.Ship.City = "9 Quay St", "Hull" }, right},
		{"form with one correction", ship, func(p *profile) { p.Ship.Street, p.Ship.City, p.Ship.Extra = "2 Mill Rd", "York", "" }, failed},
		{"form with no correction", ship, func(p *profile) { p.Ship.Street, p.Ship.City, p.Ship.Extra = "1 Mill Rd", "York", "" }, right},
		{"form with empty inputs", `{"ship":{"street":"","city":"York","x":1}}`,
			func(p *profile) { p.Ship.Street, p.Ship.City, p.Ship.Extra = "", "Hull", "" }, failed},
		{"all strings changed", ship, func(p *profile) { p.Ship.Street, p.Ship.City, p.Ship.Extra = "9 Quay St", "Hull", "rear" }, lost},
		{"copied address", ship, func(p *profile) { p.Bill = p.Ship }, right},
		{"borrowed city", ship, func(p *profile) { p.Bill = address{Street: "9 Quay St", City: p.Ship.City} }, right},
		{"swapped addresses", both, func(p *profile) { p.Ship, p.Bill = p.Bill, p.Ship }, right},
		{"overwritten by a copy", both, func(p *profile) { p.Bill = p.Ship }, right},

		// Maps.
		{"edited entry", byName, func(p *profile) {
			entry := p.ByName["ann"]
			entry.Status = "done"
			p.ByName["ann"] = entry
		}, right},
		{"new entry", byName, func(p *profile) { p.ByName["ann"] = task{Title: "b", Status: "late"} }, right},
		{"renamed key", byName, func(p *profile) { p.ByName = map[string]task{"bob": p.ByName["ann"]} }, right},

		// Lists of the last N entries.
		{"last logins", logins, func(p *profile) { p.Logins = append(p.Logins[1:], login{At: "10:00", IP: "c"}) }, right},
		{"last logins from one address", logins, func(p *profile) { p.Logins = append(p.Logins[1:], login{At: "10:00", IP: "a"}) }, right},
		{"last logins, newest first", logins, func(p *profile) { p.Logins = append([]login{{At: "07:00", IP: "b"}}, p.Logins[0]) }, right},
		{"last logins, equal to the oldest", logins, func(p *profile) { p.Logins = append(p.Logins[1:], login{At: "08:00", IP: "a"}) }, right},
		{"last logins with an empty field", strings.Replace(logins, `"x":1`, `"x":0`, 1),
			func(p *profile) { p.Logins = append(p.Logins[1:], login{At: "10:00", IP: "c"}) }, right},
		{"last samples", samples, func(p *profile) { p.Samples = append(p.Samples[1:], sample{At: later, Value: 1}) }, right},
		{"last cells", cells, func(p *profile) { p.Cells = append(p.Cells[1:], cell{Row: 5, Column: 2}) }, right},

		// Other lists.
		{"quantity and a new line", lines, func(p *profile) {
			p.Lines[0].Quantity++
			p.Lines = append(p.Lines, line{SKU: "oil", Quantity: 1})
		}, right},
		{"one line for another", lines, func(p *profile) { p.Lines = append(slices.Delete(p.Lines, 1, 2), line{SKU: "oil", Quantity: 1}) }, right},
		{"longer list of lines", lines, func(p *profile) {
			p.Lines = []line{{SKU: "a", Quantity: 1}, {SKU: "b", Quantity: 2}, {SKU: "c", Quantity: 2}, {SKU: "d", Quantity: 2}}
		}, right},
		{"longer list of tasks", twins, func(p *profile) {
			p.Tasks = []task{{Title: "d", Status: "open"}, {Title: "e", Status: "open"}, {Title: "f", Status: "open"}}
		}, right},
		{"only string of an element", cards, func(p *profile) { p.Cards[0].Last4 = "1112" }, failed},
		{"only string and a new element", cards, func(p *profile) {
			p.Cards[0].Last4 = "1112"
			p.Cards = append(p.Cards, card{Last4: "2222"})
		}, failed},
		{"only string with an empty field", `{"cards":[{"last4":"1111","x":0}]}`, func(p *profile) { p.Cards[0].Last4 = "1112" }, right},
		{"only string beside a struct", teams, func(p *profile) { p.Teams[0].Name = "b" }, right},
		{"text of a comment", comments, func(p *profile) { p.Comments[0].Text = "c" }, right},
		{"comment of another user", comments, func(p *profile) { p.Comments[0] = comment{UserID: 3, Text: "c"} }, failed},
		{"edited by id", notes, func(p *profile) {
			p.Notes[0].Text = "c"
			slices.Reverse(p.Notes)
		}, right},
		{"moved by id and edited", notes, func(p *profile) {
			p.Note, p.Notes = p.Notes[0], p.Notes[1:]
			p.Note.Text = "c"
		}, right},
		{"value of a sample", samples, func(p *profile) {
			p.Samples[1].Value = 7
			p.Samples = append(p.Samples, sample{At: later, Value: 3})
		}, right},
		{"column of a cell", cells, func(p *profile) { p.Cells[0].Column = 7 }, right},
		{"status", tasks, func(p *profile) { p.Tasks[0].Status = "done" }, right},
		{"status of another", tasks, func(p *profile) { p.Tasks[0].Status = p.Tasks[2].Status }, right},
		{"new task in place", tasks, func(p *profile) { p.Tasks[0] = task{Title: "d", Status: "done"} }, right},
		{"sorted", tasks, func(p *profile) { slices.SortFunc(p.Tasks, byTitle) }, right},
		{"filtered", tasks, func(p *profile) { p.Tasks = slices.Delete(p.Tasks, 0, 2) }, right},
		{"duplicated", tasks, func(p *profile) { p.Tasks = append(p.Tasks, p.Tasks[0]) }, right},
		{"moved to another list", tasks, finish, right},
		{"moved and edited", tasks, func(p *profile) {
			finish(p)
			p.Done[0].Status = "done"
		}, right},
		{"one of two equal ones", twins, func(p *profile) { p.Tasks = p.Tasks[1:] }, right},
		{"form in a list", tasks, func(p *profile) { submitTask(&p.Tasks[0], "d", "open") }, failed},
		{"form and a new element", tasks, func(p *profile) {
			submitTask(&p.Tasks[2], "d", "late")
			p.Tasks = append(p.Tasks, task{Title: "e", Status: "late"})
		}, failed},
		{"form and a sort", tasks, func(p *profile) {
			submitTask(&p.Tasks[2], "b", "done")
			slices.SortFunc(p.Tasks, byTitle)
		}, failed},

		// Types with methods.
		{"list that sorts itself", `{"sorted":` + taskList + `}`, func(p *profile) { p.Sorted = p.Sorted[1:] }, right},
		{"status in a list that sorts itself", `{"sorted":` + taskList + `}`, func(p *profile) { p.Sorted[0].Status = "done" }, right},
		{"elements that decode themselves", `{"checked":` + taskList + `}`, func(p *profile) {
			p.Checked[0].Title = "d"
			slices.Reverse(p.Checked)
		}, right},
	}

	withAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		var updates, swaps tally
		for _, c := range cases {
			update, swap := runEdit(t, accounts.Records, c.stored, c.change)
			if update != c.want {
				t.Errorf("%s: the result of Update is %q, want %q", c.name, update, c.want)
			}
			updates[update]++
			swaps[swap]++
		}

		t.Logf("right, error, lost, misplaced: Update %v, CompareAndSwap %v", updates, swaps)
		if !swaps.isNoWorseThan(released) {
			t.Errorf("CompareAndSwap has the results %v, want at most %v", swaps, released)
		}
	})
}
