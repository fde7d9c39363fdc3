// Package indexes has the parts of the API of indexes and queries that an embedded node and the Go client share.
package indexes

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"regexp"
	"slices"
	"time"
	"unicode"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/internal/isotime"
	"github.com/hengedb/henge/replication/request"
)

// QueryError is a query that is invalid. It matches request.ErrBadParam.
type QueryError struct{ Index, Reason string }

// Error implements error.
func (e *QueryError) Error() string {
	return fmt.Sprintf("%v: query of index %.64q: %s", request.ErrBadParam, e.Index, e.Reason)
}

// Unwrap returns request.ErrBadParam.
func (*QueryError) Unwrap() error { return request.ErrBadParam }

// Conditions are the values of a request.Query as text.
type Conditions struct {
	Equal                []string
	Prefix, From, Before string
	FromType, BeforeType string // TypeNumber, TypeTime, or "" for any other bound
}

// The types of bounds whose order is not that of their text.
const (
	TypeNumber = "number"
	TypeTime   = "time"
)

// Number is a numeric bound that has arrived as text, with its type in a header.
type Number string

// Time is like Number, but for a time.
type Time string

// FormatQuery validates the query in o and returns its conditions.
func FormatQuery(o *request.ScanOptions) (c Conditions, err error) {
	q := o.Query
	switch {
	case q.Index == "":
		return c, &QueryError{q.Index, "the name of the index is missing"}
	case o.Prefix+o.From+o.Before != "":
		return c, &QueryError{q.Index, "it cannot be combined with a range of keys; set Prefix, From and Before in the Query"}
	}

	format := func(value any) string {
		text, ok := formatValue(value)
		if !ok {
			err = &QueryError{q.Index, fmt.Sprintf("unsupported value of type %T: want a string, a finite number, a boolean or a time", value)}
		}
		return text
	}
	for _, value := range q.Equal {
		c.Equal = append(c.Equal, format(value))
	}
	c.Prefix = q.Prefix
	c.From = format(cmp.Or[any](q.From, ""))
	c.Before = format(cmp.Or[any](q.Before, ""))
	c.FromType = boundType(q.From, c.From)
	c.BeforeType = boundType(q.Before, c.Before)

	// An unset time must not mean "no bound", or a range delete with an unset cutoff would delete everything.
	if before, _, isTime := isotime.Parse(c.Before); c.BeforeType == TypeTime && isTime && before.IsZero() {
		return c, &QueryError{q.Index, "the bound Before is the zero time, which selects nothing; leave it nil to set no bound"}
	}
	return c, err
}

// boundType returns the type of a bound, given the result of formatValue.
func boundType(bound any, text string) string {
	if text == "" {
		return ""
	}
	switch bound.(type) {
	case string:
		return ""
	case Number:
		return TypeNumber
	case Time:
		return TypeTime
	}

	// Decide by the JSON, which also covers pointers, big.Int, and types that wrap a time.Time.
	if raw, err := json.Marshal(bound); err == nil && (raw[0] == '-' || unicode.IsDigit(rune(raw[0]))) {
		return TypeNumber
	}

	// A type that only writes itself as a string, such as a decimal, has the order of what that string contains. Bytes do
	// not, because an ID in hexadecimal can consist of digits.
	kind := reflect.Indirect(reflect.ValueOf(bound)).Kind()
	_, layout, isTime := isotime.Parse(text)
	switch {
	case kind == reflect.String:
	case isTime && !layout.IsDate():
		return TypeTime
	case kind != reflect.Array && kind != reflect.Slice && decimalPattern.MatchString(text):
		return TypeNumber
	}
	return ""
}

// decimalPattern matches a number without an exponent. The lengths keep it within what a node accepts as a number.
var decimalPattern = regexp.MustCompile(`^-?[0-9]{1,120}(\.[0-9]{1,120})?$`)

// formatValue returns the text that an index would find in the JSON of value.
func formatValue(value any) (text string, ok bool) {
	if text, ok := value.(string); ok {
		return text, true
	}

	raw, err := json.Marshal(value)
	if err != nil {
		return "", false
	}
	switch raw[0] {
	case 'n', '[', '{':
		return "", false
	case '"':
		err = json.Unmarshal(raw, &text)
		return text, err == nil
	}
	return string(raw), true
}

// Admin is implemented by a node and by the client.
type Admin interface {
	// CreateIndex succeeds if the same index exists.
	CreateIndex(ctx context.Context, bucket, name string, fields ...string) (request.Index, error)
	// Index returns the state of an index.
	Index(ctx context.Context, bucket, name string) (request.Index, error)
}

// The bounds of the interval at which Ensure polls. The index of a new bucket is ready within milliseconds.
const (
	minPollInterval = 10 * time.Millisecond
	maxPollInterval = time.Second
)

type checkKey struct{}

// WithCheck returns a context with which Ensure calls check as soon as the index exists, and fails if that does. Unlike an
// optional method of the store, a context also passes through an application's wrapper of a node or client.
func WithCheck(ctx context.Context, check func(request.Index) error) context.Context {
	return context.WithValue(ctx, checkKey{}, check)
}

// Ensure creates an index, waits until it is ready, and logs its warning. A build can take hours, so the wait outlasts
// transient errors.
func Ensure(ctx context.Context, admin Admin, log *slog.Logger, isTransient func(error) bool, bucket, name string, fields []string) error {
	index, err := admin.CreateIndex(ctx, bucket, name, fields...)
	if err != nil {
		return err
	}
	if check, hasCheck := ctx.Value(checkKey{}).(func(request.Index) error); hasCheck {
		if err := check(index); err != nil {
			return err
		}
	}

	for interval := minPollInterval; !index.Ready; interval = min(2*interval, maxPollInterval) {
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return fmt.Errorf("%w: index %s of bucket %q is %.0f%% built, and the build continues: %w",
				request.ErrNotReady, name, bucket, 100*index.Progress, errors.Join(context.Cause(ctx), err))
		}

		var latest request.Index
		latest, err = admin.Index(ctx, bucket, name)
		switch {
		case err == nil && !slices.Equal(latest.Fields, index.Fields):
			return fmt.Errorf("%w: index %s of bucket %q was replaced during its build", request.ErrIndexExists, name, bucket)
		case err == nil:
			index = latest
		case ctx.Err() == nil && !isTransient(err):
			return err
		}
	}

	if index.Warning != "" { // without the example, because keys and values can be secret
		log.Warn("index may not fit the values of its bucket", "bucket", bucket, "index", name, "warning", index.Warning)
	}
	return nil
}

// FormatWarning returns the warning of an index with its example, for a terminal.
func FormatWarning(bucket string, index request.Index) string {
	text := fmt.Sprintf("%s in %s: %s", index.Name, bucket, index.Warning)
	if index.Example != "" {
		text += " One omitted value is at " + index.Example + "."
	}
	return humanize.EscapeUnprintable(text)
}
