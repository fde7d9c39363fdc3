package records

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// What database shells print around a table is neither imported nor dropped without notice.
func TestCSV_SkipsRulesAndFooters(t *testing.T) {
	for name, input := range map[string]string{
		"psql, unaligned": "id|tier\n7|gold\n8|tin\n(2 rows)\n",
		"psql":            " id | tier \n----+------\n  7 | gold\n  8 | tin \n(2 rows)\n\n",
		"sqlcmd":          "id,tier\r\n--,----\r\n7,gold\r\n8,tin\r\n\r\n(2 rows affected)\r\n",
		"SQL*Plus":        "id,tier\n7,gold\n8,tin\n\n2 rows selected.\n",
		"mysql":           "+----+------+\n| id | tier |\n+----+------+\n|  7 | gold |\n|  8 | tin  |\n+----+------+\n2 rows in set (0.00 sec)\n",
	} {
		t.Run(name, func(t *testing.T) {
			good, bad := decodeValues(t, "", "id", input)
			if want := []string{`{"id":"7","tier":"gold"}`, `{"id":"8","tier":"tin"}`}; !cmp.Equal(good, want) || bad != nil {
				t.Errorf("values %q, bad %q", good, bad)
			}
			if _, problems := readAll(strings.NewReader(input), Options{Key: "id"}); len(problems) != 1 || !strings.Contains(problems[0], "skipping") {
				t.Errorf("notices %q, want one", problems)
			}
		})
	}
	if keys, problems := readAll(strings.NewReader("id,n\n(2 rows),x\n\"(1 row)\"\n-,-\n--,5\n"), Options{Key: "id"}); len(keys) != 4 || problems != nil {
		t.Errorf("rows that resemble footers: keys %q, problems %q", keys, problems)
	}
}

func TestCSV_BackslashEscapes(t *testing.T) {
	for row, want := range map[string]string{
		`7,"{\"a\":\"b\"}"`:        `{\"a\":\"b\"}`,
		`7,"[\"a\",\"b\"]"`:        `[\"a\",\"b\"]`,
		`7,{\"a\":1\,\"b\":2}`:     `{\"a\":1,\"b\":2}`,
		`7,"\"C:\\\" \n\tend\\"`:   `\"C:\\\" \n\tend\\`,
		"7\t" + `"say \"hi\" now"`: `say \"hi\" now`,
	} {
		input := "id" + row[1:2] + "v\n" + row
		if got := describeRecords(t, input, Options{Key: "id", Backslashes: true}); !cmp.Equal(got, []string{`2 7 {"id":"7","v":"` + want + `"}`}) {
			t.Errorf("%s with the option: %q", row, got)
		}
		if got := describeRecords(t, input, Options{Key: "id"}); len(got) != 1 || !strings.Contains(got[0], "add --backslash-escapes") {
			t.Errorf("%s without the option: %q", row, got)
		}
	}
	got := describeRecords(t, "id,v,w\n7,\\N,x\n8,two\\\nlines,x\n", Options{Key: "id", Backslashes: true})
	if want := []string{`2 7 {"id":"7","v":"","w":"x"}`, "line 3: unclosed quote", "line 4: probably part of the unclosed quote on line 3"}; !cmp.Equal(got, want) {
		t.Errorf("NULL and an escaped line ending: %q", got)
	}
	got = describeRecords(t, `id,v,w`+"\n"+`7,"C:\dir\","x\""y"`, Options{Key: "id"})
	if want := []string{`2 7 {"id":"7","v":"C:\\dir\\","w":"x\\\"y"}`}; !cmp.Equal(got, want) {
		t.Errorf("backslashes in standard CSV: %q", got)
	}
}

func TestCSV_RepeatedColumnName(t *testing.T) {
	const input = "id,answer,answer,column4,answer\n7,a,b,c,d\n"
	if got, want := describeRecords(t, input, Options{Key: "id"}), `2 7 {"id":"7","answer":"a","column3":"b","column4":"c","column5":"d"}`; !cmp.Equal(got, []string{want}) {
		t.Errorf("got %q, want %s", got, want)
	}
	if _, problems := readAll(strings.NewReader(input), Options{Key: "id"}); len(problems) != 2 || !strings.Contains(problems[0], `repeats the name "answer"`) {
		t.Errorf("warnings %q", problems)
	}
}

func TestCSV_ConcatenatedTableWithOtherColumnOrder(t *testing.T) {
	keys, problems := readAll(strings.NewReader("id,name\n7,fig\nname,id\nplum,8\n"), Options{Key: "id"})
	if !cmp.Equal(keys, []string{"7"}) || len(problems) != 1 || !strings.HasPrefix(problems[0], "fatal: line 3 begins a table with another column order") {
		t.Errorf("keys %q, problems %q", keys, problems)
	}
}
