package model

import "time"

// Resize is a change of the replication factor.
type Resize struct {
	From, To  time.Duration
	Replicas  int  // the requested factor
	IsApplied bool // the cluster had that factor at To; false after a revert
}

// factorsDuring returns the replication factors that a partition may have had during an operation.
func (m *Model) factorsDuring(o *Operation) []int {
	factors := []int{m.Replicas}
	for _, r := range m.Resizes {
		switch {
		case r.From > o.Ended:
		case r.IsApplied && r.To < o.Began:
			factors = []int{r.Replicas}
		default:
			factors = append(factors, r.Replicas)
		}
	}
	return factors
}
