package features

import (
	"time"

	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// WithBusyKeys is the trait that writes the first few keys throughout a run, so that garbage collection can shrink them
// only by trimming. It requires the features "documents" and SequentialDocuments.
const WithBusyKeys = "busy keys"

const (
	busyKeys = 2
	// maxBusyInterval is well below the shortest grace period of a simulation.
	maxBusyInterval = 500 * time.Millisecond
)

// keepKeysBusy edits a document and writes a plain key under each busy name, until the load ends.
func (w *Workload) keepKeysBusy() {
	r := draw.NewRand(w.Seed, WithBusyKeys+" load")
	w.startAction(r, Feature{Name: SequentialDocuments, act: keepBasketBusy}, w.DrawNode(r), model.BasketBucket, "")

	for sleep(w.load, draw.Between(r, 0, maxBusyInterval)) {
		for i := range busyKeys {
			// An element keeps its actor in the version vector, so most edits remove one.
			edit := draw.Pick(r, replaceElement, replaceElement, replaceElement, editDocument, writeWithOldContext)
			w.startAction(r, Feature{Name: "documents", act: edit}, w.DrawNode(r), model.DocumentBucket, w.keyName(i))

			write := draw.Pick(r, putWithContext, putBlindly, deleteKey, writeWithOldContext)
			w.startAction(r, Feature{Name: WithBusyKeys, act: write}, w.DrawNode(r), model.SharedBuckets[i], w.keyName(i))
		}
	}
}
