package redis

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/api/access"
	"github.com/hengedb/henge/api/redis/internal/resp"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/clock"
)

type replyError = resp.Error

func errorf(format string, args ...any) error {
	return replyError("ERR " + fmt.Sprintf(format, args...))
}

// errorCode returns the first word of an error reply. For a code that a script has made up it returns ERR, so that
// clients cannot create metric series.
func errorCode(err replyError) string {
	switch code, _, _ := strings.Cut(string(err), " "); code {
	case codeTryAgain, codeUnavailable, "OOM", "NOAUTH", "NOPERM", "WRONGPASS", "NOPROTO", "EXECABORT", "WRONGTYPE", "NOSCRIPT":
		return code
	}
	return "ERR"
}

// isCommandError reports whether an error is the result of a command that has run, rather than a failure to run it.
func isCommandError(err replyError) bool {
	code := errorCode(err)
	return code == "ERR" || code == "WRONGTYPE" || code == "NOSCRIPT"
}

// toReplyError maps err to the Redis error code that clients expect for it.
func toReplyError(err error) replyError {
	code, message := "ERR", err.Error()
	denial, denied := errors.AsType[*access.Denial](err)
	quorumErr, noQuorum := errors.AsType[*request.QuorumError](err)
	replyErr, isReplyErr := errors.AsType[replyError](err)
	switch {
	case isReplyErr:
		return replyErr
	case denied && denial.Why == access.Forbidden:
		code = "NOPERM"
		message = access.WithHint(fmt.Sprintf("the token lacks the right %s on the bucket %s", denial.Right, denial.Bucket), denial.Hint)
	case denied && denial.Why == access.Missing:
		code = "NOAUTH"
		message = access.WithHint("Authentication required: the user name is the bucket, and the password is a token", denial.Hint)
	case denied:
		code = "WRONGPASS"
	case errors.Is(err, request.ErrOverload), errors.Is(err, request.ErrFull), errors.Is(err, request.ErrQuotaExceeded):
		code = "OOM"
	case noQuorum:
		code = codeTryAgain
		message = quorumErr.Reason("answered")
	case request.Retryable(err), errors.Is(err, request.ErrNoReplica):
		code = codeTryAgain
	}
	return replyError(code + " " + message)
}

// writeReply chooses the Redis reply to a write that needs an existing key or has a condition: applied on success,
// notApplied if the key is missing or the condition failed, and otherwise an error.
func writeReply(applied, notApplied any, err error) any {
	if (isMissing(err) || errors.Is(err, request.ErrPrecondition)) && request.OutcomeOf(err) == request.None {
		return notApplied
	}
	return replyOrError(applied, writeError(err))
}

// writeError appends the outcome of a write to its error, which may be nil.
func writeError(err error) error {
	switch {
	case err == nil, errors.Is(err, request.ErrBadValue): // see expiredInFlight for the latter
		return err
	case request.OutcomeOf(err) == request.None:
		return toReplyError(err) + notStored
	}
	return toReplyError(err) + mayBeStored
}

// Suffixes of error replies that report the outcome of a write.
const notStored, mayBeStored = "; not stored", "; may be stored"

// afterPartialWrite returns the error for a transaction or multi-key command of which one part has failed with err,
// while another may have written something.
func afterPartialWrite(err replyError) replyError {
	message := strings.TrimSuffix(strings.TrimSuffix(string(err), notStored), mayBeStored)
	return replyError(message + mayBeStored)
}

// mayHaveWritten reports whether a command that has run may have changed a key.
func (inv *invocation) mayHaveWritten() bool {
	err, _ := inv.reply.(replyError)
	return slices.Contains(inv.command.rights, access.Write) && !strings.HasSuffix(string(err), notStored)
}

// The error codes for a command that the cluster could not serve. Clients such as go-redis repeat a command that fails
// with codeTryAgain, and all that follow it in its pipeline. No client repeats one that fails with codeUnavailable.
const codeTryAgain, codeUnavailable = "TRYAGAIN", "UNAVAILABLE"

// pipelineDelay is how long a reply with codeTryAgain waits for the rest of a pipeline to arrive.
const pipelineDelay = 10 * time.Millisecond

func isTryAgain(reply any) bool {
	err, _ := reply.(replyError)
	return strings.HasPrefix(string(err), codeTryAgain)
}

// preventUnsafeRetry replaces codeTryAgain in the reply by codeUnavailable, unless a retry cannot repeat any write. That
// requires the command to be the last of its pipeline. Checking that the later commands are reads would not do, because
// some of them may not have arrived yet.
func (inv *invocation) preventUnsafeRetry() {
	if !isTryAgain(inv.reply) {
		return
	}

	message := strings.TrimPrefix(fmt.Sprint(inv.reply), codeTryAgain)
	if !strings.HasSuffix(message, mayBeStored) && inv.lastReceived.Load() == inv {
		err := clock.Sleep(inv.Context, clock.System{}, pipelineDelay)
		if err == nil && inv.lastReceived.Load() == inv {
			return
		}
	}
	inv.reply = replyError(codeUnavailable + message)
}

// isMissing reports whether err proves that the key or its bucket does not exist, or that the key cannot exist. It does
// not if only fallback nodes have responded.
func isMissing(err error) bool {
	if errors.Is(err, request.ErrNoReplica) {
		return false
	}
	return errors.Is(err, request.ErrNotFound) || errors.Is(err, request.ErrNoBucket) || errors.Is(err, request.ErrBadKey)
}

func replyOrError(reply any, err error) any {
	if err != nil {
		return err
	}
	return reply
}
