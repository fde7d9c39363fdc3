package request

import (
	"errors"
	"testing"
)

// A failed condition after an unanswered attempt is a conflict with an unknown outcome, whether the bucket or the update
// has made the retry.
func TestWriteUntilKnown_FailedCondition(t *testing.T) {
	for name, c := range map[string]struct {
		first, later error
		isConflict   bool
		outcome      Outcome
	}{
		"first attempt":       {first: ErrPrecondition, outcome: None},
		"retry by the update": {first: ErrTimeout, later: ErrPrecondition, isConflict: true, outcome: Unknown},
		"retry by the bucket": {first: updateError{ErrPrecondition, Unknown}, later: ErrTimeout, isConflict: true, outcome: Unknown},
		"no response":         {first: ErrTimeout, later: ErrTimeout, outcome: Unknown},
	} {
		_, err := writeUntilKnown(t.Context(), WriteOptions{}, func(o WriteOptions) (Receipt, error) {
			if o.OpID == "" {
				return Receipt{OpID: "a"}, c.first
			}
			return Receipt{OpID: o.OpID}, c.later
		})
		if errors.Is(err, ErrWriteConflict) != c.isConflict || !errors.Is(err, c.first) || OutcomeOf(err) != c.outcome {
			t.Errorf("%s: got %v, with the outcome %s", name, err, OutcomeOf(err))
		}
	}
}
