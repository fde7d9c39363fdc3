package features

import (
	"math/rand/v2"
)

// Feature is one part of the product, with its workload. Any of the functions may be nil.
type Feature struct {
	Name   string
	Chance float64 // the share of the seeds that use the feature

	sweeps int // the feature's weight when a seed chooses which feature sweeps over a key

	act    func(*session)              // one short action of a client
	run    func(*Workload, *rand.Rand) // a long-running client, which returns some time after the faults end
	finish func(*Workload, *rand.Rand) // runs once the replicas have converged and the final reads are done
}

// All lists all features.
func All() []Feature {
	return []Feature{
		{Name: "puts", Chance: 1, sweeps: 1, act: putBlindly},
		{Name: "gets", Chance: 1, act: get},
		{Name: "contexts", Chance: 0.5, act: putWithContext},
		{Name: "deletes", Chance: 0.7, sweeps: 2, act: deleteKey},
		{Name: "conditions", Chance: 0.8, sweeps: 8, act: writeConditionally},
		{Name: Races, Chance: 0.2, act: raceForKey},
		{Name: "updates", Chance: 0.5, sweeps: 3, act: update},
		{Name: UpdatesWithoutMerge, Chance: 0.3, sweeps: 1, act: updateWithoutMerge},
		{Name: "renewals", Chance: 0.6, sweeps: 2, act: renew},
		{Name: RenewedUpdates, Chance: 0.4, act: renewDuringUpdates},
		{Name: Sequences, Chance: 0.3, sweeps: 1, act: runSequence},
		{Name: OverlappingWrites, Chance: 0.3, act: overlapWrites},
		{Name: "hot keys", Chance: 0.25, act: crowdKey},
		{Name: "batches", Chance: 0.4, sweeps: 1, act: sendBatch},
		{Name: "scans", Chance: 0.3, act: scan},
		{Name: Indexes, Chance: 0.25, act: queryIndex, run: manageIndexes, finish: checkIndexesFinally},
		{Name: "range deletes", Chance: 0.25, act: deleteRange},
		{Name: "redis", Chance: 0.5, sweeps: 1, act: sendRedisCommand},
		{Name: "transactions", Chance: 0.25, act: sendTransaction},
		{Name: "pipelines", Chance: 0.35, sweeps: 1, act: sendPipeline},
		{Name: "counters", Chance: 0.2, sweeps: 1, act: useCounter},
		{Name: "hashes", Chance: 0.25, sweeps: 1, act: useHash},
		{Name: SharedUpdates, Chance: 0.2, sweeps: 1, act: updateTogether},
		{Name: "scripts", Chance: 0.3, sweeps: 1, act: runScript},
		{Name: "documents", Chance: 0.3, sweeps: 1, act: useDocument},
		{Name: SequentialDocuments, Chance: 0.4, sweeps: 1, act: editSequentially, finish: readBasketsFinally},
		{Name: "locks", Chance: 0.4, act: holdLock, finish: acquireLocksFinally},
		{Name: "quotas", Chance: 0.25, act: fillQuota, finish: probeQuota},
		{Name: "near caches", Chance: 0.2, act: readNearCache, finish: readNearCachesFinally},
		{Name: ExpiryEvents, Chance: 0.3, act: putExpiring, run: followExpiries, finish: awaitExpiries},
		{Name: "feeds", Chance: 0.5, run: followFeeds, finish: catchUpFeeds},
		{Name: "backups", Chance: 0.4, run: takeBackups, finish: restoreBackups},
		{Name: "bucket drops", Chance: 0.25, run: dropBucket},
		{Name: "new bucket", Chance: 0.4, run: createRegisterBucket},
		{Name: "setting changes", Chance: 0.2, run: changeSettings},
	}
}
