package rpc

import (
	"errors"
	"fmt"

	"github.com/hengedb/henge/ring"
)

// Errors that a call can return, besides a RemoteError and its context's cause.
var (
	// ErrUnreachable means that the call was not sent, so the peer cannot have executed it.
	ErrUnreachable = errors.New("unreachable")
	// ErrBroken means that the connection failed after the call was queued on it, so the peer may have executed it.
	ErrBroken = errors.New("connection lost")
	// ErrRefused means that the handshake was rejected. The wrapping error gives the reason.
	ErrRefused = errors.New("refused")
	// ErrBusy means that too many calls are queued locally or running on the peer. The call was not executed, and the
	// error says nothing about the peer's health.
	ErrBusy = errors.New("too many concurrent calls")
	// ErrTooLarge means that the call exceeds 256 MiB and was not sent.
	ErrTooLarge = errors.New("message too large")
	// ErrClosed means that the endpoint is closed.
	ErrClosed = errors.New("endpoint closed")
)

// errNoMethod is the response to a call that has no handler.
var errNoMethod = errors.New("no such method")

// Reasons for closing a connection.
var (
	errFrame   = errors.New("malformed frame") // a protocol violation by the peer
	errVersion = errors.New("another protocol")
	errMemory  = errors.New("memory limit for partially received messages exceeded")
	errStalled = errors.New("connection stalled: calls timed out and nothing was received")
)

// ExpelledError is returned by Options.Check to reject a node that was permanently removed from the cluster. Its field
// By identifies the cluster state that expelled the node. The error is sent to the expelled node, which may not have
// learned of its removal yet.
type ExpelledError struct {
	By      ring.Name
	Message string
	Rejoin  bool // the expulsion can no longer be reverted, and the node should start over with an empty store
}

// Error returns the message that is sent to the expelled node.
func (e *ExpelledError) Error() string { return e.Message }

// RemoteError is an error returned by the peer's handler.
type RemoteError struct {
	Code    uint16 // from the error's RPCCode() uint16 method, or 0 if it has none
	Message string
}

// Error returns the text of the handler's error.
func (e *RemoteError) Error() string { return e.Message }

// Is makes errors.Is match the peer's overload rejection to ErrBusy.
func (e *RemoteError) Is(target error) bool { return target == ErrBusy && e.Code == CodeOverload }

// CodeOverload means that the peer did not execute the call, because too many calls are running.
// This and all higher codes are reserved for package rpc.
const CodeOverload uint16 = 0xff00

func unreachableError(addr string, err error) error {
	return fmt.Errorf("%w: %s: %w", ErrUnreachable, addr, err)
}
