package exit_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"strings"
	"syscall"
	"testing"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/replication/request"
)

func TestOf_ClassifiesErrors(t *testing.T) {
	quorum := func(outcome request.Outcome, causes ...error) error {
		return fmt.Errorf("put: %w", &request.QuorumError{Op: "put", Key: "k", Outcome: outcome, Need: 2, Got: 1, Causes: causes})
	}
	cases := map[string]struct {
		err  error
		want exit.Code
	}{
		"no error":                                       {nil, exit.OK},
		"unclassified error":                             {errors.New("odd"), exit.Failure},
		"explicit code wins":                             {exit.With(exit.Data, request.ErrNotFound), exit.Data},
		"explicit code survives wrapping":                {fmt.Errorf("serve: %w", exit.With(exit.Peer, errors.New("x"))), exit.Peer},
		"not found":                                      {fmt.Errorf("get: %w", request.ErrNotFound), exit.NotFound},
		"failed precondition":                            {request.ErrPrecondition, exit.Conflict},
		"invalid option":                                 {request.ErrBadParam, exit.Usage},
		"quorum failure, not written":                    {quorum(request.None), exit.Quorum},
		"quorum failure, outcome unknown":                {quorum(request.Unknown), exit.Unknown},
		"quorum failure takes precedence over its cause": {quorum(request.None, request.ErrFull), exit.Quorum},
		"write timeout":                                  {fmt.Errorf("put: %w", request.ErrTimeout), exit.Unknown},
		"deadline exceeded":                              {context.DeadlineExceeded, exit.Unknown},
		"write sent without a response":                  {&client.Error{Outcome: request.Unknown, Tries: []client.Try{{Err: &net.OpError{Op: "read", Err: errors.New("reset")}}}}, exit.Unknown},
		"write not sent":                                 {&client.Error{Outcome: request.None, Tries: []client.Try{{Err: &net.OpError{Op: "dial", Err: errors.New("refused")}}}}, exit.Unavailable},
		"rejection after an ambiguous attempt":           {&client.Error{Outcome: request.Unknown, Tries: []client.Try{{}, {Err: request.ErrSiblingLimit}}}, exit.Unknown},
		"404 from a foreign server":                      {fmt.Errorf("get: %w", problem.Decode(404, "text/html", nil)), exit.Failure},
		"501 from a foreign server":                      {problem.Decode(501, "text/html", nil), exit.Failure},
		"429 from a proxy":                               {problem.Decode(429, "text/html", nil), exit.Unknown},
		"502 from a proxy":                               {problem.Decode(502, "text/html", nil), exit.Unknown},
		"foreign 404 after an ambiguous attempt":         {&client.Error{Outcome: request.Unknown, Tries: []client.Try{{}, {Err: problem.Decode(404, "", nil)}}}, exit.Unknown},
		"overload":                                       {request.ErrOverload, exit.Unavailable},
		"wrong cluster":                                  {request.ErrWrongCluster, exit.Unavailable},
		"no connection":                                  {&net.OpError{Op: "dial", Err: errors.New("refused")}, exit.Unavailable},
		"file not found":                                 {&fs.PathError{Op: "open", Path: "/nowhere", Err: syscall.ENOENT}, exit.Failure},
		"interrupted by a signal":                        {exit.ErrInterrupted, exit.Interrupted},
		"context canceled":                               {context.Canceled, exit.Interrupted},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			if got := exit.Of(c.err); got != c.want {
				t.Errorf("code %d, want %d", got, c.want)
			}
		})
	}
}

// Scripts depend on these exit codes.
func TestOf_Sentinels(t *testing.T) {
	codes := map[exit.Code][]error{
		exit.NotFound: {request.ErrNotFound, request.ErrNoBucket, request.ErrNoNode, request.ErrNoToken, request.ErrNoIndex},
		exit.Conflict: {
			request.ErrBucketExists, request.ErrChanging, request.ErrNoChange, request.ErrStalePlan, request.ErrUnsafe, request.ErrLevel,
			request.ErrPrecondition, request.ErrContextRequired, request.ErrSiblingLimit, request.ErrNoChanges,
			request.ErrNotMergeable, request.ErrNotDocument, request.ErrBadUpdate, request.ErrOverflow, request.ErrDocumentFull, request.ErrPolicy,
			request.ErrLockHeld, request.ErrLockLost, request.ErrNotLock, request.ErrQuotaExceeded, request.ErrContended, request.ErrIndexExists,
		},
		exit.Usage: {
			request.ErrBadKey, request.ErrBadBucket, request.ErrBadParam, request.ErrBadContext, request.ErrBadValue, request.ErrTooLarge,
			request.ErrUnauthenticated, request.ErrForbidden,
		},
		exit.Unavailable: {
			request.ErrOverload, request.ErrNotReady, request.ErrWrongCluster, request.ErrFull, request.ErrStoreFailed, request.ErrClosed,
			request.ErrNoReplica, request.ErrCorrupt, request.ErrAttemptExpired,
		},
		exit.Unknown: {request.ErrTimeout, request.ErrWriteConflict},
		exit.Quorum:  {request.ErrQuorum},
	}
	tested := 0
	for code, errs := range codes {
		tested += len(errs)
		for _, err := range errs {
			if got := exit.Of(err); got != code {
				t.Errorf("%v: code %d, want %d", err, got, code)
			}
		}
	}
	if all := len(request.Faults()); tested != all {
		t.Errorf("tested %d sentinels, want all %d", tested, all)
	}
}

func TestOfRead_NeverUnknown(t *testing.T) {
	if got := exit.OfRead(request.ErrTimeout); got != exit.Quorum {
		t.Errorf("code %d, want %d", got, exit.Quorum)
	}
	if got := exit.OfRead(problem.Decode(502, "text/html", nil)); got != exit.Unavailable {
		t.Errorf("502 from a proxy: code %d, want %d", got, exit.Unavailable)
	}
	if got := exit.OfRead(request.ErrNotFound); got != exit.NotFound {
		t.Errorf("code %d, want %d", got, exit.NotFound)
	}
}

func TestTable_UniqueCodes(t *testing.T) {
	seen := map[exit.Code]bool{}
	words := map[string]bool{}
	for _, row := range exit.Table() {
		if seen[row.Code] || words[row.Word] {
			t.Errorf("duplicate code %d or name %q", row.Code, row.Word)
		}
		seen[row.Code], words[row.Word] = true, true
		if row.Code.Word() != row.Word {
			t.Errorf("code %d is called %q, want %q", row.Code, row.Code.Word(), row.Word)
		}
		if !strings.Contains(exit.Help(), row.Meaning) {
			t.Errorf("the help text lacks %q", row.Meaning)
		}
	}
	if exit.Code(99).Word() != "code_99" {
		t.Errorf("an unlisted code is called %q", exit.Code(99).Word())
	}
}

func TestWith_NilError(t *testing.T) {
	if err := exit.With(exit.Data, nil); err != nil {
		t.Errorf("With(Data, nil) is %v", err)
	}
}
