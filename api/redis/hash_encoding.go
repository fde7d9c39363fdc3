package redis

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
)

// A hash is stored as one value: a JSON object of strings, with the content type hashContentType. HTTP clients can
// therefore read it, and exports and backups preserve it without knowing about hashes. A field or value that is not
// text, or that begins with binaryPrefix, is written as that prefix and its base64 encoding:
//
//	{"avatar":"base64:/9j/4A==","name":"alice"}
const (
	hashContentType = "application/vnd.henge.hash+json"
	binaryPrefix    = "base64:"
)

// Every command decodes the whole hash, and every write replicates it. These limits keep that to milliseconds.
const (
	maxHashBytes  = 1 << 20 // in the stored encoding
	maxHashFields = 10_000
)

// hash maps fields to values. Both may contain any bytes.
type hash map[string]string

func isHash(value *request.Sibling) bool { return value != nil && value.ContentType == hashContentType }

func checkHashSize(fields, size int) error {
	if fields > maxHashFields {
		return fmt.Errorf("%w: the hash has %d fields; the limit is %d", request.ErrTooLarge, fields, maxHashFields)
	}
	if size > maxHashBytes {
		return fmt.Errorf("%w: the hash has %d bytes as JSON; the limit is %d", request.ErrTooLarge, size, maxHashBytes)
	}
	return nil
}

// encode returns the stored form of the hash, or an error if it exceeds a limit.
func (h hash) encode() ([]byte, error) {
	object := make(map[string]string, len(h))
	for field, value := range h {
		object[escapeBinary(field)] = escapeBinary(value)
	}

	var buf bytes.Buffer
	encoder := json.NewEncoder(&buf)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(object); err != nil {
		return nil, err
	}

	data := bytes.TrimSuffix(buf.Bytes(), []byte("\n"))
	return data, checkHashSize(len(h), len(data))
}

// errInvalidHash is possible because HTTP clients can store anything under hashContentType.
var errInvalidHash = errors.New("the value has the content type of a hash, but is not a valid hash; replace or delete it")

// decodeHash parses the stored form of a hash.
func decodeHash(data []byte) (hash, error) {
	if err := checkHashSize(0, len(data)); err != nil {
		return nil, err
	}

	// Unmarshal would replace invalid UTF-8, and would decode null as an empty string unless the target is a pointer.
	var object map[string]*string
	if !utf8.Valid(data) || json.Unmarshal(data, &object) != nil || object == nil {
		return nil, errInvalidHash
	}

	h := make(hash, len(object))
	for escapedField, escapedValue := range object {
		if escapedValue == nil {
			return nil, errInvalidHash
		}
		field, fieldErr := unescapeBinary(escapedField)
		value, valueErr := unescapeBinary(*escapedValue)
		if fieldErr != nil || valueErr != nil {
			return nil, errInvalidHash
		}
		h[field] = value
	}

	// If a field is spelled both as text and in base64, its value would depend on the order of iteration.
	if len(h) != len(object) {
		return nil, errInvalidHash
	}
	return h, nil
}

func escapeBinary(s string) string {
	if wire.IsText([]byte(s)) && !strings.HasPrefix(s, binaryPrefix) {
		return s
	}
	return binaryPrefix + base64.StdEncoding.EncodeToString([]byte(s))
}

func unescapeBinary(s string) (string, error) {
	encoded, isBinary := strings.CutPrefix(s, binaryPrefix)
	if !isBinary {
		return s, nil
	}
	decoded, err := base64.StdEncoding.DecodeString(encoded)
	return string(decoded), err
}
