package indexterm

import (
	"fmt"
	"maps"
	"strings"
	"testing"
)

func TestExamine(t *testing.T) {
	for name, c := range map[string]struct {
		fields, values     string
		omitted            int
		cause, missingType string
	}{
		"thousands separator": {"total:number", `{"total":"950"}|{"total":"1,200"}`, 1, `not a decimal number: key "1", which has "1,200"`, ""},
		"omitempty":           {"s priority:number", `{"s":"open","priority":1}|{"s":"open"}|{"s":"open"}`, 2, "omitempty", ""},
		"nil pointer":         {"s due:time", `{"s":"open","due":"2026-03-01"}|{"s":"open","due":null}`, 1, `"due" is null`, ""},
		"MongoDB":             {"s p/$date:time", `{"s":"MEAP"}|{"s":"PUBLISH","p":{"$date":"2009-04-01"}}`, 1, `"p/$date" is missing`, ""},
		"null in a dump":      {"country tz:number", `{"country":"a","tz":"1"}|{"country":"a","tz":"\\N"}`, 1, `"tz" is not a decimal`, ""},
		"index of level 8":    {"@partition at:time", `{"at":"2026-03-01 10:00:00+00"}|{"at":"2026-03-01T10:00:00Z"}`, 1, "recreate the index at format level 9", ""},
		"no ISO 8601":         {"at:time", `{"at":"3/1/2026"}`, 1, "is not a time such as", ""},
		"Unix time":           {"at:time", `{"at":1797724800}`, 1, ":number", ""},
		"DynamoDB":            {"s tot:number", `{"s":{"S":"paid"},"tot":{"N":"5"}}`, 1, `"s/NAME"`, ""},
		"DynamoDB with types": {"s/S tot/N:number", `{"s":{"S":"paid"},"tot":{"N":"5"}}`, 0, "", ""},
		"array":               {"tags", `{"tags":["a"]}`, 1, `"tags/*"`, ""},
		"one element":         {"n/*:number", `{"n":[1,null]}|{"n":[1,"x",2]}`, 1, `key "1", which has "x"`, ""},
		"most frequent first": {"n:number", `{"n":"x"}|text|{"n":1,`, 3, "not JSON", ""},

		"other case":           {"status", `{"status":"a"}|{"Status":"a"}|{"Status":"b"}|{}`, 2, `"status" is missing, while "Status" is present`, ""},
		"case of each segment": {"a/city", `{"a":{"city":"x"}}|{"A":{"City":"x"}}|{"A":{"zip":1}}`, 1, `while "A/City"`, ""},
		"case in an element":   {"@partition l/*/sku", `{"l":[{"n":1},{"SKU":"x"}]}`, 1, `while "l/*/SKU"`, ""},
		"case in a map":        {"l/*/sku", `{"L":{"secret":{"sku":"x"}}}`, 1, `while "L/*/sku"`, ""},
		"case of later field":  {"s at:time", `{"s":"a","At":"2026-03-01"}`, 1, `while "At"`, ""},

		"sparse in another case":  {"due:time", `{"Due":null}|{"Due":""}`, 0, "", ""},
		"sparse":                  {"due:time s", `{}|null|{"due":null}|{"due":""}|{"due":"2026-03-01","s":""}`, 0, "", ""},
		"sparse array":            {"tags/*", `{"tags":[]}|{"tags":["a"]}`, 0, "", ""},
		"sparse within partition": {"@partition total:number", `{"name":"Ann"}|{"total":1}`, 0, "", ""},

		"untyped numbers":     {"total", `{"total":3}|{"total":9}`, 0, "", "number"},
		"untyped CSV numbers": {"altitude", `{"altitude":"950"}|{"altitude":"9000"}`, 0, "", "number"},
		"untyped times":       {"at", `{"at":"2026-03-01T10:00:00.5+01:00"}`, 0, "", "time"},
		"untyped dates":       {"at", `{"at":"2026-03-01"}`, 0, "", ""},
		"postal codes":        {"zip", `{"zip":"01067"}|{"zip":"80331"}`, 0, "", ""},
		"a few numeric names": {"t", `{"t":"1984"}|{"t":"300"}|{"t":"Emma"}|{"t":"Dune"}`, 0, "", ""},
		"numeric first field": {"id s", `{"id":9,"s":"a"}|{"id":10,"s":"b"}`, 0, "", ""},
	} {
		s := indexOf(strings.Fields(c.fields)...).Examine(func(yield func(string, []byte) bool) {
			for i, value := range strings.Split(c.values, "|") {
				yield(fmt.Sprint(i), []byte(value))
			}
		})

		cause := ""
		if len(s.Omissions) > 0 {
			cause = s.Omissions[0].Cause + ": " + s.Omissions[0].Example
		}
		if s.Omitted() != c.omitted || !strings.Contains(cause, c.cause) || s.MissingType != c.missingType {
			t.Errorf("%s: %+v", name, s)
		}
	}
}

// An empty array does not explain an empty index, because the path is right. A missing or mismatched one does.
func TestExamine_EmptyArray(t *testing.T) {
	for value, isSuspect := range map[string]bool{
		`{"out":[]}`: false, `{"out":[ ]}`: false, `{"out":null}`: false, `{"out":{}}`: false, `{"out":[{"to":null}]}`: false,
		`{"outgoing":[]}`: true, `{"out":[{"from":"a"}]}`: true, `{"out":5}`: true,
	} {
		s := indexOf("out/*/to").Examine(maps.All(map[string][]byte{"k": []byte(value)}))
		if (s.Sparse.Cause != "") != isSuspect || s.Omitted() != 0 {
			t.Errorf("%s: %+v", value, s)
		}
	}
}
