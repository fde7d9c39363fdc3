package replication

// This file keeps the names that earlier releases exported.

// Deprecated: Use [Gate].
type Door = Gate

func (w *Work) setDeprecatedFields() {
	w.Exchange = w.AntiEntropy
	w.Sweep = w.BucketPurge
	w.Reap = w.GC
	w.Heal = w.TableRepair
	w.Fence = w.Quarantine
}
