package redis

import (
	"errors"

	"github.com/hengedb/henge/replication/request"
)

const errNoSuchKey = replyError("ERR no such key")

// maxRenameAttempts bounds how often RENAME copies a key that other clients keep changing.
const maxRenameAttempts = 10

// cmdRename copies a value with its type, metadata and expiry, and then deletes the source. That is not atomic, but the
// delete is conditional, so a write to the source in between is copied too instead of being lost.
func (inv *invocation) cmdRename() any {
	from, to := string(inv.args[0]), string(inv.args[1])
	if err := request.CheckKey(to); err != nil {
		return writeError(err)
	}

	for attempt := range maxRenameAttempts {
		etag, err := inv.copyKey(from, to)
		switch {
		case err != nil && attempt == 0:
			return err
		case errors.Is(err, errNoSuchKey): // the source was deleted after our first copy
			return ok
		case err != nil:
			return afterPartialWrite(toReplyError(err))
		case from == to:
			return ok
		}

		_, err = inv.Delete(inv.Context, from, request.WriteOptions{IfMatch: etag})
		if err == nil {
			return ok
		}
		if !errors.Is(err, request.ErrPrecondition) && !isMissing(err) {
			return afterPartialWrite(toReplyError(err))
		}
	}
	return replyError(codeTryAgain + " concurrent commands keep changing the source key" + mayBeStored)
}

// copyKey stores the value of one key under another, and returns the ETag of the value that it has read.
func (inv *invocation) copyKey(from, to string) (etag string, err error) {
	value, err := inv.Get(inv.Context, from, request.ReadOptions{})
	switch {
	case isMissing(err):
		return "", errNoSuchKey
	case err != nil:
		return "", toReplyError(err) + notStored
	case from == to:
		return value.ETag, nil
	}

	source := &value.Siblings[0]
	opts := expiryOptions(source)
	opts.Meta = source.Meta
	if source.ContentType != request.DefaultContentType { // storing the default would only take space
		opts.ContentType = source.ContentType
	}

	_, err = inv.Put(inv.Context, to, source.Data, opts)
	if inv.expiredInFlight(source, err) {
		return "", errNoSuchKey
	}
	return value.ETag, writeError(err)
}
