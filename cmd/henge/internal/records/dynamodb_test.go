package records

import (
	"strings"
	"testing"
)

// Every type of DynamoDB becomes plain JSON, and a number keeps its digits.
func TestDynamoDB_PlainJSON(t *testing.T) {
	for attribute, want := range map[string]string{
		`{"S": "a<\"b"}`: `"v":"a<\"b"}`,
		`{"N":"12345678901234567890123456789012345678"}`: `"v":12345678901234567890123456789012345678}`,
		`{"NS":["1.50","+007","-.5","5.","1E+3","0"]}`:   `"v":[1.50,7,-0.5,5,1E+3,0]}`,
		`{"SS":["a","b"]}`: `"v":["a","b"]}`,
		`{"BS":["AP8="]}`:  `"v":["AP8="]}`,
		`{"L":[{"BOOL":false},{"NULL":true},{"L":[]}]}`: `"v":[false,null,[]]}`,
		`{"M":{"S":{"M":{}},"N":{"S":"1"}}}`:            `"v":{"S":{},"N":"1"}}`,
		`"plain"`:                                       `field "v" is not a DynamoDB attribute`,
		`{"M":{"w":{"N":"1,5"}}}`:                       `field "v.w": "1,5" is not a DynamoDB value of the type "N"`,
		`{"N":"."}`:                                     `is not a DynamoDB value`,
		`{"X":"1"}`:                                     `is not a DynamoDB value`,
		strings.Repeat(`{"L":[`, 100) + strings.Repeat(`]}`, 100): `is not a DynamoDB attribute`,
	} {
		got := describeRecords(t, `{"Item":{"id":{"N":"1"},"v":`+attribute+`}}`, Options{Key: "id", Records: "Item", DynamoDB: true})
		if len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("%.80s: got %q, want %s", attribute, got, want)
		}
	}
}
