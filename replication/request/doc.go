// Package request defines the options, results and errors of Henge requests, and the types that the
// administration API returns. Packages henge and api/client alias most of them, so that an embedded node and a remote
// client are used in the same way.
//
// Reads take [ReadOptions] and return a [Value], which has several siblings after concurrent writes. Writes take
// [WriteOptions] and return a [Receipt]. Errors wrap the sentinels of this package; match them with errors.Is. A write
// that failed may have been stored nevertheless: check [OutcomeOf] and [Retryable] before you retry it.
//
// The package does no I/O and does not import Pebble, so that programs that only use the client do not link a storage
// engine.
package request
