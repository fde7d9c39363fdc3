package redis

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hengedb/henge/api/access"
	"github.com/hengedb/henge/replication/request"
)

// replyError is a Redis error reply. Its first word is the error code, on which clients depend.
type replyError string

func (r replyError) Error() string { return string(r) }

func errorf(format string, args ...any) error {
	return replyError("ERR " + fmt.Sprintf(format, args...))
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
		code, message = "NOPERM", fmt.Sprintf("the token lacks the right %s on the bucket %s", denial.Right, denial.Bucket)
	case denied && denial.Why == access.Missing:
		code, message = "NOAUTH", "Authentication required: the user name is the bucket, and the password is a token"
	case denied:
		code = "WRONGPASS"
	case errors.Is(err, request.ErrOverload), errors.Is(err, request.ErrFull), errors.Is(err, request.ErrQuotaExceeded):
		code = "OOM"
	case noQuorum:
		code, message = "TRYAGAIN", quorumErr.Reason("answered")
	case request.Retryable(err):
		code = "TRYAGAIN"
	}
	return replyError(code + " " + message)
}

// writeReply chooses the Redis reply to a write: applied on success, notApplied if the key is missing or the write's
// condition failed, and otherwise an error. A retryable error states whether the write may have been stored.
func writeReply(applied, notApplied any, err error) any {
	switch {
	case err == nil:
		return applied
	case (isMissing(err) || errors.Is(err, request.ErrPrecondition)) && request.OutcomeOf(err) == request.None:
		return notApplied
	case !request.Retryable(err) && !errors.Is(err, request.ErrWriteConflict): // not TRYAGAIN, which some clients retry
		return err
	case request.OutcomeOf(err) == request.None:
		return toReplyError(err) + notStored
	}
	return toReplyError(err) + mayBeStored
}

// Suffixes of error replies that report the outcome of a write.
const notStored, mayBeStored = "; not stored", "; may be stored"

// combinedError turns the error of one command into the reply for a whole transaction or multi-key command. It changes
// the suffix "not stored" to "may be stored" if another command in the group may have written something.
func combinedError(all []*invocation, err replyError) replyError {
	message, none := strings.CutSuffix(string(err), notStored)
	if none && slices.ContainsFunc(all, (*invocation).mayHaveWritten) {
		return replyError(message + mayBeStored)
	}
	return err
}

// mayHaveWritten reports whether a command that has run may have changed a key.
func (inv *invocation) mayHaveWritten() bool {
	err, _ := inv.reply.(replyError)
	return slices.Contains(inv.command.rights, access.Write) && !strings.HasSuffix(string(err), notStored)
}

// isMissing reports whether err means that the key or its bucket does not exist, or that the key cannot exist.
func isMissing(err error) bool {
	return errors.Is(err, request.ErrNotFound) || errors.Is(err, request.ErrNoBucket) || errors.Is(err, request.ErrBadKey)
}

func replyOrError(reply any, err error) any {
	if err != nil {
		return err
	}
	return reply
}
