package features

import "github.com/hengedb/henge/jepsen/internal/model"

// UpdatesWithoutMerge is the name of the feature whose updates cannot merge siblings. No other feature writes its keys, so
// those must stay readable.
const UpdatesWithoutMerge = "updates without merge"

// updateWithoutMerge sends the requests of kv.JSON.Update without a merge function, now and then from several nodes at once.
func updateWithoutMerge(c *session) {
	c.bucket, c.key = model.SiblingsBucket, RacePrefix+"/"+c.key

	c.contend(func(c *session) {
		c.quorums = model.Quorums{} // one weak write would exempt its key for the rest of the run
		c.needsOneWinner = true
		updateOnce(c)
	})
}
