package output

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/records"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
)

// Failure is the JSON form of a command's error.
type Failure struct {
	Error    string            `json:"error"`
	Code     string            `json:"code"` // symbolic name of the exit code
	Exit     int               `json:"exit"`
	Outcome  string            `json:"outcome,omitempty"` // whether a failed write may have been applied
	Required int               `json:"required,omitempty"`
	Acks     int               `json:"acks,omitempty"`
	Answers  []problem.Replica `json:"answers,omitempty"`
}

// WriteError writes err to w in the given format. The JSON form of a quorum error includes each replica's result.
func WriteError(w io.Writer, format Format, err error) error {
	if format != JSON {
		_, werr := fmt.Fprintf(w, "henge: %s\n", Escape(err.Error()))
		return werr
	}
	code := exit.Of(err)
	f := Failure{Error: err.Error(), Code: code.Word(), Exit: int(code), Outcome: string(request.ExplicitOutcome(err))}
	if quorum, ok := errors.AsType[*request.QuorumError](err); ok {
		f.Required = quorum.Need
		f.Acks = quorum.Got
		f.Answers = problem.ReplicasOf(quorum.Replicas)
	}
	return records.Encode(w, map[string]Failure{"failure": f})
}

// rewordedError replaces an error's message but keeps it in the chain for errors.Is and errors.As.
type rewordedError struct {
	text string
	err  error
}

func (t *rewordedError) Error() string { return t.text }
func (t *rewordedError) Unwrap() error { return t.err }

// WithMessage returns an error that wraps err and has text as its whole message.
func WithMessage(text string, err error) error { return &rewordedError{text, err} }

// ExplainQuorum returns an error for a put, get or delete that missed its quorum. The message gives the outcome, the
// missing replicas and a remedy. The result wraps err, from which the caller has extracted the QuorumError.
func ExplainQuorum(verb string, quorum *request.QuorumError, err error) error {
	text := outcomeHeadline(verb, request.OutcomeOf(err)) + ": "
	if quorum.Need > 0 && quorum.Got >= quorum.Need { // no replica is to blame
		return WithMessage(text+quorum.Reason("responded")+". Retry.", err)
	}

	if quorum.Need > 0 {
		do := "confirm"
		if verb == "get" {
			do = "respond"
		}
		text += fmt.Sprintf("%d %s must %s, but ", quorum.Need, humanize.Plural(quorum.Need, "replica", "replicas"), do)
		if quorum.Got > 0 {
			text += fmt.Sprintf("only %d did; ", quorum.Got)
		}
	}

	down, others := classifyReplicas(quorum.Replicas)
	reasons := others
	if down != nil {
		reasons = append([]string{humanize.List(down) + humanize.Plural(len(down), " is down", " are down")}, others...)
	}
	if reasons == nil {
		reasons = []string{"too few replicas are reachable"}
	}
	text += strings.Join(reasons, "; ") + ". "

	if errors.Is(err, request.ErrLinearizable) {
		return WithMessage(text+"The bucket is linearizable, so it needs a majority. "+startRemedy(quorum.Need, len(down))+".", err)
	}
	return WithMessage(text+quorumRemedy(verb, quorum.Need, len(down)), err)
}

// outcomeHeadline distinguishes a definite failure from a write whose outcome is unknown.
func outcomeHeadline(verb string, outcome request.Outcome) string {
	done := map[string]string{"put": "stored", "delete": "deleted", "get": "read"}[verb]
	if verb == "get" || outcome == request.None {
		return "Not " + done
	}
	return "May or may not have been " + done
}

// classifyReplicas returns the names of the replicas that are down, and the reasons why others failed.
func classifyReplicas(replicas []request.ReplicaResult) (down, others []string) {
	var late []string
	for _, r := range replicas {
		switch r.Result {
		case request.ResultDown, request.ResultUnreachable:
			down = append(down, r.Name)
		case request.ResultTimeout, request.ResultPending:
			late = append(late, r.Name)
		case request.ResultRefused:
			others = append(others, fmt.Sprintf("%s rejected it: %s", r.Name, r.Detail))
		case request.ResultOK, request.ResultSame:
		}
	}

	// Results are in the order of the key's preference list, which means nothing to the reader.
	slices.Sort(down)
	slices.Sort(late)
	if late != nil {
		others = append([]string{humanize.List(late) + " timed out"}, others...)
	}
	return down, others
}

// startRemedy suggests how many nodes to start, given the quorum size and the number of replicas that are down. It
// assumes that the node that returned the error counts toward the quorum.
func startRemedy(need, down int) string {
	switch n := min(max(need-1, 1), down); {
	case down == 0:
		return "Retry"
	case down == 1:
		return "Start it"
	case n == down:
		return "Start them"
	case n == 1:
		return "Start one"
	default:
		return fmt.Sprintf("Start %d of them", n)
	}
}

// quorumRemedy is startRemedy, with the flag that lowers the quorum as an alternative.
func quorumRemedy(verb string, need, down int) string {
	start := startRemedy(need, down)
	switch {
	case need < 2:
		return start + "."
	case verb == "get":
		return start + ", or use --r one."
	case verb == "put":
		return start + ", or use --w one."
	}
	return start + "." // no flag to suggest: a delete also needs a read quorum, which --w does not lower
}
