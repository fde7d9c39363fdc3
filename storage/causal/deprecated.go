package causal

// This file keeps the names that earlier releases exported.

// Deprecated: Use [Object.IsDeletedOrExpiring].
func (o *Object) Mortal() bool { return o.IsDeletedOrExpiring() }

// Deprecated: Use [Object.IsPrunable].
func (o *Object) Wide() bool { return o.IsPrunable() }

// Deprecated: Use [Object.PruneContext].
func (o *Object) Narrow() *Object { return o.PruneContext() }

// Deprecated: Use [Object.HasManyActors].
func (o *Object) Crowded() bool { return o.HasManyActors() }

// Deprecated: Use [Object.NeedsValues].
func (o *Object) Doubtful(now int64) bool { return o.NeedsValues(now) }

// Deprecated: Use [Object.HideAsReplaced], with the date of the write that stands for op.
func (o *Object) HideVersions(op OpID) *Object { return o.HideAsReplaced(op, o.MaxStamp()) }
