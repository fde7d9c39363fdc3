package indexterm

// This file keeps the methods that release 0.9.0 exported through storage.SecondaryState.

// Deprecated: Use [Index.Examine].
func (ix *Index) ExplainAbsence(value []byte) string {
	omission, _ := ix.explainOmission("", value)
	return omission.Cause
}
