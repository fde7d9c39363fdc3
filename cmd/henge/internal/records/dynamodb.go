package records

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
)

// maxAttributeDepth is twice the nesting that DynamoDB allows. Each level parses its text again.
const maxAttributeDepth = 64

// dynamoDBNumber matches the sign, whole digits, fraction and exponent of a number. Unlike JSON, DynamoDB accepts a plus sign,
// leading zeros, and a decimal point without digits on one side.
var dynamoDBNumber = regexp.MustCompile(`^(?:\+|(-))?(\d*)(?:\.(\d*))?([eE][-+]?\d+)?$`)

// dynamoDBDecoder converts the items of DynamoDB, in which each attribute names its type, to plain JSON.
type dynamoDBDecoder struct{ Decoder }

// Next returns the next record with its converted value.
func (d dynamoDBDecoder) Next() (Record, error) {
	r, err := d.Decoder.Next()
	if err != nil {
		return r, err
	}
	if r.Value, err = appendPlain(nil, "M", r.Value, "", 0); err != nil {
		return Record{}, &BadRecord{Line: r.Line, Raw: r.Raw, Reason: err}
	}
	return r, nil
}

// appendAttribute appends the plain form of an attribute such as {"N":"1.50"}, which is at the given dotted path.
func appendAttribute(dst []byte, attribute json.RawMessage, path string, depth int) ([]byte, error) {
	members, kind := splitJSON(attribute)
	if kind != '{' || len(members) != 1 || depth > maxAttributeDepth {
		return nil, fmt.Errorf(`field %.100q is not a DynamoDB attribute, such as {"S":"text"}; omit --dynamodb to store plain JSON`, path)
	}
	return appendPlain(dst, members[0].name, members[0].json, path, depth)
}

// appendPlain appends the plain form of a value of the given DynamoDB type. A binary value remains a string in base64.
func appendPlain(dst []byte, typ string, value json.RawMessage, path string, depth int) ([]byte, error) {
	switch isString := value[0] == '"'; {
	case (typ == "S" || typ == "B") && isString, typ == "BOOL" && (value[0] == 't' || value[0] == 'f'):
		return append(dst, value...), nil
	case typ == "NULL":
		return append(dst, "null"...), nil
	case typ == "N":
		if number, ok := toJSONNumber(cellText(value)); ok {
			return append(dst, number...), nil
		}
	case typ == "M" && value[0] == '{', (typ == "L" || typ == "SS" || typ == "NS" || typ == "BS") && value[0] == '[':
		return appendCollection(dst, typ, value, path, depth)
	}
	return nil, fmt.Errorf("field %.100q: %.40s is not a DynamoDB value of the type %.20q", path, value, typ)
}

// appendCollection is appendPlain for a map, list or set.
func appendCollection(dst []byte, typ string, value json.RawMessage, path string, depth int) (_ []byte, err error) {
	members, _ := splitJSON(value)
	dst = append(dst, value[0])
	for i, m := range members {
		if i > 0 {
			dst = append(dst, ',')
		}

		switch typ {
		case "M":
			dst = append(append(dst, quoteJSON(m.name)...), ':')
			dst, err = appendAttribute(dst, m.json, strings.TrimPrefix(path+"."+m.name, "."), depth+1)
		case "L":
			dst, err = appendAttribute(dst, m.json, path, depth+1)
		default: // the elements of a set do not repeat its type
			dst, err = appendPlain(dst, typ[:1], m.json, path, depth+1)
		}
		if err != nil {
			return nil, err
		}
	}

	if typ == "M" {
		return append(dst, '}'), nil
	}
	return append(dst, ']'), nil
}

// toJSONNumber spells a number of DynamoDB as JSON requires, with all its digits.
func toJSONNumber(text string) (string, bool) {
	parts := dynamoDBNumber.FindStringSubmatch(text)
	if parts == nil || parts[2]+parts[3] == "" {
		return "", false
	}

	sign, whole, fraction, exponent := parts[1], strings.TrimLeft(parts[2], "0"), parts[3], parts[4]
	if whole == "" {
		whole = "0"
	}
	if fraction != "" {
		fraction = "." + fraction
	}
	return sign + whole + fraction + exponent, true
}
