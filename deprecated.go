package henge

// This file keeps the names that earlier releases exported.

// Deprecated: Use [ErrBadParam].
var ErrBadKnob = ErrBadParam

// Deprecated: Use [ErrClonedNode].
var ErrTwin = ErrClonedNode

// Deprecated: Use [ErrConsensusRecord].
var ErrRecord = ErrConsensusRecord
