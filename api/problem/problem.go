package problem

import (
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// ContentType is the media type of a problem document.
const ContentType = "application/problem+json"

// Header is the response header that repeats the problem code, because a HEAD response has no body.
const Header = "Henge-Problem"

// typePrefix followed by a code forms the problem's type URI.
const typePrefix = "urn:henge:problem:"

// Problem is the JSON body of an error response. Members that do not apply are omitted.
type Problem struct {
	Type      string          `json:"type"`
	Title     string          `json:"title"`
	Status    int             `json:"status"`
	Detail    string          `json:"detail,omitempty"`
	Instance  string          `json:"instance,omitempty"` // trace ID
	Code      string          `json:"code"`
	Outcome   request.Outcome `json:"outcome,omitempty"` // whether a failed write may have been stored
	Retryable bool            `json:"retryable"`         // the same request may succeed later or on another node
	Field     string          `json:"field,omitempty"`
	NoReplica bool            `json:"no_replica,omitempty"` // no primary responded, so the key may exist
	NotFound  bool            `json:"not_found,omitempty"`  // a precondition failed because the key has no value
	Final     bool            `json:"final,omitempty"`      // no attempt with this idempotency key has taken effect or ever will
	Acks      *int            `json:"acks,omitempty"`       // set only for quorum failures
	Required  *int            `json:"required,omitempty"`
	Causes    []string        `json:"causes,omitempty"` // problem codes of the replicas' errors
	Replicas  []Replica       `json:"replicas,omitempty"`
	Holder    string          `json:"holder,omitempty"` // set only if a lock is held
	Voters    *Voters         `json:"voters,omitempty"` // set only if a cluster change did not reach a majority

	Linearizable bool `json:"linearizable,omitempty"` // the quorum that failed cannot be lowered

	retryAfter time.Duration // sent as the Retry-After header
}

// Replica is the result of a request on one replica.
type Replica struct {
	Node   ring.NodeID    `json:"node"`
	Name   string         `json:"name,omitempty"`
	Role   request.Role   `json:"role"`
	Result request.Result `json:"result"`
	Millis float64        `json:"ms"`
	Detail string         `json:"detail,omitempty"`
}

// Voters counts the voting members that responded to a proposed cluster change.
type Voters struct {
	Total    int `json:"total"`
	Answered int `json:"answered"`
	Needed   int `json:"needed"` // size of a majority
}

// Of returns the problem document for err, which must not be nil.
func Of(err error) Problem {
	r := responseRow(err)
	p := Problem{
		Type: typePrefix + r.Code, Title: r.Title, Status: r.Status, Detail: err.Error(), Code: r.Code,
		// Retryable also considers the sentinel error that the error table maps err to. Otherwise a bare
		// context.DeadlineExceeded, which maps to a timeout, would not count as retryable.
		Outcome: request.OutcomeOf(err), Retryable: request.Retryable(errors.Join(err, r.Err)), Field: fieldOf(err, r), retryAfter: r.After,
		NoReplica: errors.Is(err, request.ErrNoReplica), NotFound: errors.Is(err, request.ErrPrecondition) && errors.Is(err, request.ErrNotFound),
		Final: request.IsFinal(err), Linearizable: errors.Is(err, request.ErrLinearizable),
	}

	fault, _ := request.FaultOf(err)
	isRejection := p.Status < http.StatusInternalServerError && p.Status != statusCanceled
	if isRejection && !fault.Asked && request.ExplicitOutcome(err) == "" {
		p.Outcome = request.None // a request rejected with 4xx has written nothing, unless err or its kind says otherwise
	}

	if undecided, ok := errors.AsType[*request.UndecidedError](err); ok {
		p.Voters = &Voters{Total: undecided.Voters, Answered: undecided.Answered, Needed: undecided.Needed}
	}
	if quorumErr, ok := errors.AsType[*request.QuorumError](err); ok {
		p.Acks = &quorumErr.Got
		p.Required = &quorumErr.Need
		p.Causes = causesOf(quorumErr)
		p.Replicas = ReplicasOf(quorumErr.Replicas)
	}
	return p
}

// ReplicasOf converts per-replica results to their JSON form.
func ReplicasOf(results []request.ReplicaResult) (all []Replica) {
	for _, r := range results {
		all = append(all, Replica{Node: r.Node, Name: r.Name, Role: r.Role, Result: r.Result, Millis: toMillis(r.Elapsed), Detail: r.Detail})
	}
	return all
}

// causesOf returns the distinct problem codes of a quorum failure's causes.
func causesOf(quorumErr *request.QuorumError) []string {
	var codes []string
	for _, cause := range quorumErr.Causes {
		code := rowOf(cause).Code
		if code != codeQuorum && !slices.Contains(codes, code) {
			codes = append(codes, code)
		}
	}
	return codes
}

// toMillis converts d to fractional milliseconds with microsecond precision.
func toMillis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// Encode returns the JSON form of p, and the whole seconds after which the client may retry, or 0.
func Encode(p Problem) (body []byte, retryAfter time.Duration) {
	body, err := json.Marshal(p)
	if err != nil { // unreachable for a Problem returned by Of
		body = []byte(`{"type":"urn:henge:problem:internal","title":"Internal error","status":500,"code":"internal","retryable":false}`)
	}
	return body, p.retryAfter.Truncate(time.Second)
}

// Write sends p as the HTTP response.
func Write(w http.ResponseWriter, p Problem) {
	body, retryAfter := Encode(p)
	body = append(body, '\n') // keeps the shell prompt on its own line after curl

	setHeader(w, "Content-Type", ContentType)
	setHeader(w, Header, p.Code)
	setHeader(w, "Content-Length", strconv.Itoa(len(body)))
	setHeader(w, "X-Content-Type-Options", "nosniff")
	setHeader(w, "Cache-Control", "no-store") // errors are transient
	if retryAfter > 0 {
		setHeader(w, "Retry-After", strconv.Itoa(int(retryAfter/time.Second)))
	}
	w.WriteHeader(p.Status)
	// The status has been sent, so a write error can only mean that the client disconnected.
	_, _ = w.Write(body)
}

// setHeader sets a response header, whose name must be in canonical form. It uses quick.HeaderSetter without importing
// the server, because clients import this package.
func setHeader(w http.ResponseWriter, name, value string) {
	if setter, ok := w.(interface{ SetHeader(name, value string) }); ok {
		setter.SetHeader(name, value)
		return
	}
	w.Header().Set(name, value)
}
