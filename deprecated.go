package henge

// This file keeps the names that earlier releases exported.

// Former names of errors.
//
// Deprecated: Use [ErrBadParam], [ErrClonedNode] and [ErrConsensusRecord].
var (
	ErrBadKnob = ErrBadParam
	ErrTwin    = ErrClonedNode
	ErrRecord  = ErrConsensusRecord
)
