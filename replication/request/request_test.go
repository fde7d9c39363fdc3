package request

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestCodeOf_RoundTrip(t *testing.T) {
	seen := map[string]bool{}
	for _, f := range Faults() {
		if seen[f.Code] {
			t.Errorf("duplicate code %q", f.Code)
		}
		seen[f.Code] = true
		if got := CodeOf(fmt.Errorf("wrapped: %w", f.Err)); got != f.Code {
			t.Errorf("CodeOf(%v) = %q, want %q", f.Err, got, f.Code)
		}
		if got := ErrorOf(f.Code); !errors.Is(got, f.Err) {
			t.Errorf("ErrorOf(%q) = %v, want %v", f.Code, got, f.Err)
		}
	}
	if got := CodeOf(errors.New("x")); got != "internal" || ErrorOf(got) != nil {
		t.Errorf("unknown error: code %q, sentinel %v", got, ErrorOf(got))
	}
}

// An error that matches several sentinels gets the code of the first, and is retryable only if all of them are.
func TestFaultOf_FirstMatchWins(t *testing.T) {
	all := Faults()
	for i, f := range all {
		for _, later := range all[i+1:] {
			both := errors.Join(later.Err, f.Err)
			if CodeOf(both) != f.Code {
				t.Errorf("%v: code is %s, want %s", both, CodeOf(both), f.Code)
			}
			if want := Retryable(f.Err) && Retryable(later.Err); Retryable(both) != want {
				t.Errorf("%v: retryable is %v, want %v", both, !want, want)
			}
			want := min(OutcomeOf(f.Err), OutcomeOf(later.Err))
			if errors.Is(f.Err, ErrWriteConflict) { // the write is stored on some replica, whatever else went wrong
				want = Unknown
			}
			if OutcomeOf(both) != want {
				t.Errorf("%v: outcome is %s, want %s", both, OutcomeOf(both), want)
			}
		}
	}
}

// ambiguousError is an error with the explicit outcome Unknown.
type ambiguousError struct{ error }

func (ambiguousError) WriteOutcome() Outcome { return Unknown }
func (t ambiguousError) Unwrap() error       { return t.error }

func TestOutcomeOf_ByErrorKind(t *testing.T) {
	for name, tc := range map[string]struct {
		err       error
		want      Outcome
		retryable bool
	}{
		"no error":                            {nil, Done, false},
		"rejected before contacting replicas": {fmt.Errorf("x: %w", ErrOverload), None, true},
		"bad request":                         {ErrBadKey, None, false},
		"quorum failed before sending":        {&QuorumError{Outcome: None}, None, true},
		"quorum failed after sending":         {&QuorumError{Outcome: Unknown}, Unknown, true},
		"explicit outcome":                    {ambiguousError{ErrPrecondition}, Unknown, false},
		"corrupt copy":                        {ErrCorrupt, None, true},
		"timeout":                             {ErrTimeout, Unknown, true},
		"failed store":                        {ErrStoreFailed, Unknown, true},
		"no sentinel":                         {context.Canceled, Unknown, false},
	} {
		t.Run(name, func(t *testing.T) {
			if got := OutcomeOf(tc.err); got != tc.want {
				t.Errorf("OutcomeOf = %q, want %q", got, tc.want)
			}
			if got := Retryable(tc.err); got != tc.retryable {
				t.Errorf("Retryable = %v, want %v", got, tc.retryable)
			}
		})
	}
}

func TestQuorumError_MessageAndCauses(t *testing.T) {
	err := &QuorumError{
		Op: "put", Bucket: "b", Key: "k", Outcome: Unknown, Need: 2, Got: 1, Causes: []error{ErrTimeout},
		Replicas: []ReplicaResult{{Name: "n1", Role: Primary, Result: ResultOK}, {Name: "n2", Role: Fallback, Result: ResultRefused, Detail: "disk full"}},
	}
	want := `put "k" in bucket "b": perhaps stored: 1 of 2 needed replicas acknowledged: n2 rejected the request (disk full)`
	if got := err.Error(); got != want {
		t.Errorf("%s\nwant %s", got, want)
	}
	if !errors.Is(err, ErrQuorum) || !errors.Is(err, ErrTimeout) {
		t.Error("the error does not match ErrQuorum and its cause")
	}
}

// If the last acknowledgement arrives after the deadline, as when the process was paused, the message names the deadline.
func TestQuorumError_LateQuorum(t *testing.T) {
	err := &QuorumError{Op: "put", Bucket: "b", Key: "k", Outcome: None, Need: 2, Got: 2, Causes: []error{ErrTimeout}}
	want := `put "k" in bucket "b": not stored: 2 of 2 needed replicas acknowledged, but the request had already failed (` + ErrTimeout.Error() + ")"
	if got := err.Error(); got != want {
		t.Errorf("%s\nwant %s", got, want)
	}
}

func TestCount_ParseAndResolve(t *testing.T) {
	for text, tc := range map[string]struct {
		count    Count
		of3, of1 int // 0: Resolve fails
	}{
		"one": {1, 1, 1}, "quorum": {Quorum, 2, 1}, "all": {All, 3, 1}, "2": {2, 2, 0}, "3": {3, 3, 0}, "64": {64, 0, 0},
	} {
		c, err := ParseCount(text)
		if err != nil || c != tc.count {
			t.Errorf("ParseCount(%q) = %v, %v", text, c, err)
		}
		for n, want := range map[int]int{3: tc.of3, 1: tc.of1} {
			got, err := c.Resolve(n)
			if got != want || (want == 0) != errors.Is(err, ErrBadParam) {
				t.Errorf("%q of %d is %d, %v; want %d", text, n, got, err, want)
			}
		}
		if again, err := ParseCount(c.String()); err != nil || again != c {
			t.Errorf("%q is printed as %q", text, c.String())
		}
	}
	for _, text := range []string{"", "0", "-1", "65", "two", "1.5", "99999999999999999999"} {
		if c, err := ParseCount(text); err == nil {
			t.Errorf("ParseCount(%q) = %v", text, c)
		}
	}
	if got, err := Quorum.Resolve(4); got != 3 || err != nil {
		t.Errorf("a quorum of 4 is %d, %v; want 3", got, err)
	}
	if _, err := Count(-7).Resolve(3); !errors.Is(err, ErrBadParam) {
		t.Errorf("-7: %v", err)
	}
}

func TestCheck_Limits(t *testing.T) {
	for name, tc := range map[string]struct {
		err  error
		want error
	}{
		"key with arbitrary bytes":               {CheckKey("\x00\xff/../"), nil},
		"longest key":                            {CheckKey(strings.Repeat("k", MaxKey)), nil},
		"key of three dots":                      {CheckKey("..."), nil},
		"key of one dot":                         {CheckKey("."), ErrBadKey},
		"key of two dots":                        {CheckKey(".."), ErrBadKey},
		"empty key":                              {CheckKey(""), ErrBadKey},
		"key too long":                           {CheckKey(strings.Repeat("k", MaxKey+1)), ErrBadKey},
		"valid bucket":                           {CheckBucket("a-b_c.9"), nil},
		"uppercase bucket":                       {CheckBucket("A"), ErrBadBucket},
		"bucket with a leading hyphen":           {CheckBucket("-a"), ErrBadBucket},
		"empty bucket":                           {CheckBucket(""), ErrBadBucket},
		"bucket too long":                        {CheckBucket(strings.Repeat("b", MaxBucket+1)), ErrBadBucket},
		"no options":                             {CheckWrite(WriteOptions{}), nil},
		"content type with a line break":         {CheckWrite(WriteOptions{ContentType: "a\r\nb"}), ErrBadValue},
		"operation ID too long":                  {CheckWrite(WriteOptions{OpID: strings.Repeat("o", MaxOpID+1)}), ErrBadValue},
		"empty metadata name":                    {CheckWrite(WriteOptions{Meta: map[string]string{"": "v"}}), ErrBadValue},
		"metadata":                               {CheckWrite(WriteOptions{Meta: map[string]string{"a-b_c.9": "Ann ü"}}), nil},
		"metadata name with a space":             {CheckWrite(WriteOptions{Meta: map[string]string{"x y": "v"}}), ErrBadValue},
		"uppercase metadata name":                {CheckWrite(WriteOptions{Meta: map[string]string{"Owner": "v"}}), ErrBadValue},
		"metadata that is not UTF-8":             {CheckWrite(WriteOptions{Meta: map[string]string{"k": "\xff"}}), ErrBadValue},
		"metadata too large":                     {CheckWrite(WriteOptions{Meta: map[string]string{"k": strings.Repeat("v", MaxMeta)}}), ErrBadValue},
		"too many metadata names":                {CheckWrite(WriteOptions{Meta: metaWithNames(MaxMetaNames + 1)}), ErrBadValue},
		"metadata names at the limit":            {CheckWrite(WriteOptions{Meta: metaWithNames(MaxMetaNames)}), nil},
		"too many metadata names with a context": {CheckWrite(WriteOptions{Meta: metaWithNames(MaxMetaNames + 1), Context: "c"}), nil},
	} {
		if !errors.Is(tc.err, tc.want) {
			t.Errorf("%s: %v, want %v", name, tc.err, tc.want)
		}
	}
}

// metaWithNames returns metadata with n entries.
func metaWithNames(n int) map[string]string {
	meta := make(map[string]string, n)
	for i := range n {
		meta[fmt.Sprintf("name-%d", i)] = "v"
	}
	return meta
}

// contendedKey is a fake of one key that other clients also write.
type contendedKey struct {
	value           int
	version         int     // the ETag; incremented by each write
	competingWrites int     // how many of the next puts are preceded by another client's write
	errs            []error // returned by the next puts, although they are stored
	ops             []string
}

func (s *contendedKey) Get(context.Context, string, ReadOptions) (Value, error) {
	if s.version == 0 {
		return Value{Context: "none"}, ErrNotFound
	}
	return Value{ETag: strconv.Itoa(s.version), Siblings: []Sibling{{Data: fmt.Append(nil, s.value)}}}, nil
}

func (s *contendedKey) Put(_ context.Context, _ string, value []byte, o WriteOptions) (Receipt, error) {
	if s.competingWrites > 0 {
		s.competingWrites, s.value, s.version = s.competingWrites-1, s.value+100, s.version+1
	}
	if o.OpID == "" {
		o.OpID = fmt.Sprint("op ", len(s.ops))
	}
	known := slices.Contains(s.ops, o.OpID)
	if !known && (o.IfNoneMatch == "*" && s.version > 0 || o.IfMatch != "" && o.IfMatch != strconv.Itoa(s.version)) {
		return Receipt{OpID: o.OpID}, ErrPrecondition
	}
	if !known {
		s.value, _ = strconv.Atoi(string(value))
		s.version, s.ops = s.version+1, append(s.ops, o.OpID)
	}
	if len(s.errs) > 0 {
		err := s.errs[0]
		s.errs = s.errs[1:]
		return Receipt{OpID: o.OpID}, err
	}
	return Receipt{OpID: o.OpID}, nil
}

// addOne is a merge function that is not idempotent.
func addOne(siblings []Sibling) ([]byte, error) {
	n := 0
	for _, s := range siblings {
		n, _ = strconv.Atoi(string(s.Data))
	}
	return fmt.Append(nil, n+1), nil
}

func TestUpdate_AppliedOnce(t *testing.T) {
	unknown := ambiguousError{ErrTimeout}
	for name, c := range map[string]struct {
		key  contendedKey
		want int
		err  error
	}{
		"first value":              {contendedKey{}, 1, nil},
		"concurrent writers":       {contendedKey{competingWrites: 100}, 10001, nil},
		"outcome unknown at first": {contendedKey{errs: []error{unknown, unknown}}, 1, nil},
		"outcome stays unknown":    {contendedKey{errs: slices.Repeat([]error{unknown}, 2*maxUpdateSends)}, 1, ErrTimeout},
		"every attempt conflicts":  {contendedKey{competingWrites: 1 << 30}, 100 * maxUpdateAttempts, ErrPrecondition},
	} {
		if _, err := Update(t.Context(), &c.key, "k", addOne); !errors.Is(err, c.err) || c.key.value != c.want {
			t.Errorf("%s: got value %d, %v; want %d, %v", name, c.key.value, err, c.want, c.err)
		}
	}
	no := errors.New("no")
	if _, err := Update(t.Context(), &contendedKey{}, "k", func([]Sibling) ([]byte, error) { return nil, no }); !errors.Is(err, no) {
		t.Errorf("failing merge function: got %v, want its error", err)
	}
}

// The text form of a TTL is fixed, because released programs compare it.
func TestTTL_RoundTrip(t *testing.T) {
	for text, d := range map[string]time.Duration{
		"none": NoTTL, "24h0m0s": 24 * time.Hour, "1h30m0s": 90 * time.Minute, "10s": 10 * time.Second,
	} {
		if got := FormatTTL(d); got != text {
			t.Errorf("FormatTTL(%v) = %q, want %q", d, got, text)
		}
		if got, err := ParseTTL(text); got != d || err != nil {
			t.Errorf("ParseTTL(%q) = %v, %v; want %v", text, got, err, d)
		}
	}
	if _, err := ParseTTL("0s"); err == nil || !strings.Contains(err.Error(), "1s to 100 years") {
		t.Errorf("ParseTTL(0s): got %v, want an error that names the range", err)
	}
}
