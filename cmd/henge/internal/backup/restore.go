package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/records"
	"github.com/hengedb/henge/internal/feature/claimstate"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// retryTimeout is how long the put of one key is retried.
const retryTimeout = time.Minute

// DefaultInFlight is the usual RestoreOptions.InFlight.
const DefaultInFlight = 64

var errTargetDropped = errors.New("the bucket was dropped during the restore")

// RestoreOptions configure Restore. The callbacks may be nil.
type RestoreOptions struct {
	At           Selector
	Buckets      []string // empty means all that existed at the restore point
	As           string   // name to restore under, if Buckets has one element
	Prefix       string
	Replace      bool // overwrite keys that have a value
	IgnorePolicy bool // allow an existing bucket with another conflict policy
	IgnoreClaims bool // see claimstate.HoldOptions.IgnoreForbidden
	Tokens       bool
	DryRun       bool
	InFlight     int // concurrent puts

	// CatchUp applies only the changes from the backup that each target bucket records to At, including deletes. They
	// overwrite what they find.
	CatchUp bool
	// CatchUpFrom is like CatchUp, but names the restore point that the target holds.
	CatchUpFrom Selector

	Location     string // where the target cluster is, such as "at URL", for messages; may be empty
	CommandFlags string // connection flags for the commands that messages suggest
	Notify       func(string)
	Report       func(RestoreResult) error
	ReportTokens func(TokensResult) error
	// Track is called before the keys of a bucket are written, to show progress. The function that it returns is called
	// afterwards. total returns an upper bound of the number of keys, which is exact in the end, or 0 if it is unknown.
	Track func(bucket string, tally *records.Tally, total func() int64) (done func())
}

// EnsureDefaults replaces nil callbacks.
func (o *RestoreOptions) EnsureDefaults() {
	if o.Notify == nil {
		o.Notify = func(string) {}
	}
	if o.Report == nil {
		o.Report = func(RestoreResult) error { return nil }
	}
	if o.ReportTokens == nil {
		o.ReportTokens = func(TokensResult) error { return nil }
	}
	if o.Track == nil {
		o.Track = func(string, *records.Tally, func() int64) func() { return func() {} }
	}
}

// RestoreResult is the outcome of the restore of one bucket.
type RestoreResult struct {
	Bucket string    `json:"bucket"`
	As     string    `json:"as"`
	Of     time.Time `json:"of"` // the restore point
	records.Counts
}

// restoreRun is one call of Restore.
type restoreRun struct {
	RestoreOptions
	cluster  Cluster
	dir      *Directory
	at       time.Time // backup files that ended later are ignored; zero means no limit
	from     time.Time // the end of the restore point CatchUpFrom, or zero
	view     clusterView
	clock    clusterClock
	targets  map[string]wire.Bucket // the cluster's buckets before the restore
	writes   claimstate.Writes
	failures []error
}

// bucketRestore is the plan for one bucket.
type bucketRestore struct {
	RestoreResult
	file     int // index in History.Files of the last file of chain
	chain    []File
	catchUp  *catchUp    // nil if the whole chain is restored
	settings wire.Bucket // settings to give the target bucket
	indexes  indexSet

	target   wire.Bucket    // zero until the bucket exists
	record   *restoreRecord // of target before the restore; may be nil
	wasEmpty bool           // target had no keys before the whole chain was restored

	maybeLinearizable bool // see File.maybeLinearizable
	keepsIndexes      bool // somebody has configured target, so its missing indexes are only reported
}

// Restore writes a restore point of store to the cluster. It verifies all files and checks all
// conflict policies before it changes anything. Errors carry their exit code.
func Restore(ctx context.Context, c Cluster, store Store, o RestoreOptions) error {
	o.EnsureDefaults()
	dir, err := Open(ctx, store)
	if err != nil {
		return err
	}
	defer dir.Close() //nolint:errcheck // read-only

	r := &restoreRun{RestoreOptions: o, cluster: c, dir: dir, at: o.At.resolve(&dir.Manifest)}
	if err := r.resolveCatchUp(); err != nil {
		return exit.With(exit.Usage, err)
	}
	if _, ok := dir.tokensAt(r.at); o.Tokens && !ok {
		return exit.With(exit.Usage, errors.New("--tokens: the backup has no tokens, because it was taken without the admin right or from release 0.3.0 or earlier"))
	}

	r.view, err = fetchView(ctx, c)
	if err != nil {
		return exit.With(exit.Incomplete, err)
	}
	r.clock = readClusterClock(ctx, c, r.view)

	live, err := c.Buckets(ctx)
	if err != nil {
		return exit.With(exit.Incomplete, err)
	}
	r.targets = make(map[string]wire.Bucket, len(live))
	for _, b := range live {
		r.targets[b.Name] = b
	}

	plans := r.planBuckets(ctx)
	r.warnOfOtherCluster(ctx, plans)
	if err := r.checkPolicies(ctx, plans); err != nil {
		return err
	}

	// Create all buckets before filling any, to shorten the window in which a running application's put could
	// auto-create one with default settings.
	plans = slices.DeleteFunc(plans, func(p *bucketRestore) bool { return r.recordFailure(p.Bucket, r.prepareBucket(ctx, p)) })
	release, err := r.holdClaims(ctx, plans)
	if err != nil {
		return exit.With(exit.Incomplete, err)
	}
	for _, p := range plans {
		if ctx.Err() == nil {
			r.recordFailure(p.Bucket, r.restoreKeys(ctx, p))
			r.reportIndexWarnings(ctx, p)
		}
	}
	r.failures = append(r.failures, release())
	if ctx.Err() != nil {
		return exit.With(exit.Interrupted, errors.New("interrupted; run it again to complete the restore"))
	}

	// Restore the access tokens last, so that applications cannot authenticate while buckets are half filled.
	switch err := errors.Join(append(r.failures, r.restoreTokens(ctx), r.compareClusterSettings(ctx))...); {
	case errors.Is(err, ErrDamaged):
		return exit.With(exit.Data, err)
	case errors.Is(err, errPolicyConflict):
		return exit.With(exit.Conflict, err)
	case err != nil:
		return exit.With(exit.Incomplete, fmt.Errorf("incomplete: %w", err))
	}
	return nil
}

func (r *restoreRun) recordFailure(bucket string, err error) (failed bool) {
	if err != nil {
		r.failures = append(r.failures, fmt.Errorf("bucket %s: %w", humanize.EscapeUnprintable(bucket), err))
	}
	return err != nil
}

// warnOfOtherCluster warns if keys of another cluster are about to be written to buckets that are in use. It is no error,
// because a move to a new cluster does the same if it is repeated.
func (r *restoreRun) warnOfOtherCluster(ctx context.Context, plans []*bucketRestore) {
	target := r.view.status().Cluster
	for _, p := range plans {
		source := p.chain[0].Cluster
		continuesMove := p.catchUp != nil && p.record != nil
		if source != target && !continuesMove && !r.isEmpty(ctx, p.As) {
			r.Notify(fmt.Sprintf("warning: the backup of bucket %s is from another cluster (%s), and bucket %s of the target cluster (%s) may already have keys of its own",
				p.Bucket, source, p.As, strings.TrimSpace(target+" "+r.Location)))
		}
	}
}

// planBuckets selects the full and incremental backup files to restore for each bucket, and verifies their checksums.
func (r *restoreRun) planBuckets(ctx context.Context) (plans []*bucketRestore) {
	names := r.Buckets
	if len(names) == 0 {
		names = r.bucketsAtRestorePoint()
	}
	for _, name := range names {
		if p, err := r.planBucket(ctx, name); !r.recordFailure(name, err) {
			plans = append(plans, p)
		}
	}
	return plans
}

// bucketsAtRestorePoint lists the buckets that existed at the restore point, and tells the user why other backed-up
// buckets are skipped. It includes buckets that have no usable backup, so that they are reported as failures.
func (r *restoreRun) bucketsAtRestorePoint() (names []string) {
	point, hasPoint := r.dir.pointAt(r.at)
	isPruned := !r.at.IsZero() && r.at.Before(r.dir.PrunedBefore)
	if isPruned {
		r.Notify("warning: --keep has deleted restore points before " + FormatTime(r.dir.PrunedBefore) + "; buckets may be missing")
	}

	names = slices.Clone(point.Missing)
	for _, name := range r.dir.bucketNames() {
		h := r.dir.Buckets[name]
		switch i := h.lastEndedBy(r.at); {
		case slices.Contains(point.Missing, name):
		case i < 0 && hasPoint && !isPruned && !r.at.Before(h.PrunedBefore):
			r.Notify(fmt.Sprintf("skipping bucket %s: its first backup is the later %s", name, FormatTime(h.Files[0].Began)))
		case i >= 0 && h.Files[i].isDroppedAt(r.at) && r.mayHoldDropped(name, h.Files[i]):
			r.Notify(fmt.Sprintf("warning: bucket %s has been dropped in the source; drop it in the target with: %s",
				name, humanize.ShellCommand("henge", "bucket", "drop", name)+r.CommandFlags))
		case i >= 0 && h.Files[i].isDroppedAt(r.at):
			r.Notify(fmt.Sprintf("skipping bucket %s, which had been dropped; restore its last backup with: %s",
				name, r.dir.restoreCommand(name, i, r.CommandFlags)))
		default:
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (r *restoreRun) planBucket(ctx context.Context, name string) (*bucketRestore, error) {
	h := r.dir.Buckets[name]
	if h == nil {
		return nil, errors.New("not in the backup")
	}
	i := h.lastEndedBy(r.at)
	if i < 0 {
		return nil, fmt.Errorf("no backup had ended by then; the oldest is %s", FormatTime(h.Files[0].Began))
	}

	if f := h.Files[i]; min(f.WriterLevel, f.ClusterLevel) > ring.Level {
		return nil, fmt.Errorf("its backup has format level %d, whose settings this program would omit; upgrade henge", f.ClusterLevel)
	}

	p := &bucketRestore{file: i, chain: h.chainTo(i), settings: h.Files[i].Settings, indexes: indexSet{h.Files[i].Indexes, h.Files[i].IndexLevels}}
	p.Bucket = name
	p.As = cmp.Or(r.As, name)
	p.Of = r.dir.currentAsOf(name, i, r.at)
	p.target = r.targets[p.As]
	p.record = r.findRecord(h, p.target)

	var err error
	if r.IsCatchUp() {
		p.catchUp, err = r.planCatchUp(ctx, p)
	}
	if err == nil && p.catchUp == nil {
		err = r.dir.verifyChain(p.chain)
	}
	if err != nil {
		return nil, err
	}

	// Say where the result may not be what the user expects of this restore point.
	if point, _ := r.dir.pointAt(r.at); slices.Contains(point.Missing, name) {
		r.Notify(fmt.Sprintf("warning: the backup %s did not complete for bucket %s; using %s", FormatTime(point.Began), name, FormatTime(p.Of)))
	}
	if point, _ := r.dir.pointAt(r.at); slices.Contains(point.Doubtful, name) {
		r.Notify(fmt.Sprintf("warning: the backup %s may lack acknowledged writes of bucket %s", FormatTime(point.Began), name))
	}
	if h.previousGeneration(i) >= 0 {
		r.Notify(r.dir.describeRecreation(name, i, r.CommandFlags))
	}
	if h.Files[i].SettingsAssumed {
		r.Notify(fmt.Sprintf("warning: release 0.3.0 did not record the settings of bucket %s at that time; using later ones", name))
	}
	r.warnOfOmittedSettings(p, h.Files[i])

	p.settings.Linearizable, p.maybeLinearizable = h.linearizability(i)
	r.lowerQuorums("bucket "+p.As, &p.settings.R, &p.settings.W)
	r.raiseMinorityQuorums(p)
	r.dropUnusableCoordinator(p)
	return p, nil
}

// warnOfOmittedSettings warns if a program that wrote f or its manifest may not have known all settings of the bucket.
func (r *restoreRun) warnOfOmittedSettings(p *bucketRestore, f File) {
	switch {
	case r.isOriginal(p, p.target): // it still has them
	case f.mayLackSettings():
		r.Notify(fmt.Sprintf("warning: bucket %s was backed up from a cluster at format level %d by a program that supports only level %d, so newer settings are missing; check them with: %s",
			p.Bucket, f.ClusterLevel, f.WriterLevel, humanize.ShellCommand("henge", "bucket", "show", p.As)+r.CommandFlags))
	case f.wasRewritten():
		r.Notify(fmt.Sprintf("warning: an older henge command has rewritten the backup, which removes newer settings of bucket %s, such as its indexes or --expiries; "+
			"upgrade that command, and if the bucket had such settings, create %s with them and restore it again", p.Bucket, p.As))
	case f.mayLackTTLScope() && p.target.TTLScope != ring.TTLScopeDocument:
		r.Notify(fmt.Sprintf("warning: bucket %s may have had the TTL scope %s, which backups by releases up to 0.6.0 do not record; if it had, set it before the bucket is used: %s",
			p.Bucket, ring.TTLScopeDocument, humanize.ShellCommand("henge", "bucket", "set", p.As, "--ttl-scope", ring.TTLScopeDocument)+r.CommandFlags))
	}
}

// restoreCommand returns the command that restores file i of a bucket.
func (d *Directory) restoreCommand(bucket string, i int, flags string) string {
	at := FormatTime(d.currentAsOf(bucket, i, time.Time{}))
	return "henge " + humanize.ShellCommand(d.restoreArgs("--bucket", bucket, "--at", at)...) + flags
}

// restoreArgs returns the arguments of a restore from this directory.
func (d *Directory) restoreArgs(flags ...string) []string {
	return slices.Concat([]string{"restore", d.String()}, d.store.Flags(), flags)
}

// describeRecreation returns a notice that the bucket was recreated before backup file i, with the command that
// restores the earlier bucket of that name.
func (d *Directory) describeRecreation(bucket string, i int, flags string) string {
	h := d.Buckets[bucket]
	previous := h.previousGeneration(i)
	event := "was dropped and recreated"
	if h.Files[previous].Cluster != h.Files[i].Cluster {
		event = "has earlier backups from another cluster"
	}
	return fmt.Sprintf("bucket %s %s; restore the earlier generation with: %s", bucket, event, d.restoreCommand(bucket, previous, flags))
}

func (r *restoreRun) restoreKeys(ctx context.Context, p *bucketRestore) error {
	keys, err := r.dir.readChain(p.chain, r.Prefix)
	if err != nil {
		return err
	}
	defer keys.Close() //nolint:errcheck // read-only

	var input records.Decoder = keys
	total := keys.expectedKeys
	if p.catchUp != nil {
		changes, stop := p.catchUp.changes(keys)
		defer stop()
		input = changes
		total = func() int64 { return 0 }
	}

	var resolved *records.ResolvedKeys
	if r.IgnorePolicy && p.settings.Policy != ring.PolicySiblings {
		resolved = &records.ResolvedKeys{}
		defer resolved.Report(func(text string) { r.Notify("warning: bucket " + p.As + ": " + text) })
	}

	if r.DryRun {
		err := forEach(input, func(record records.Record) error {
			p.Records++
			if resolved != nil && len(record.Siblings) > 1 {
				resolved.Add(record.Key)
			}
			return nil
		})
		if err != nil {
			return err
		}
		return r.Report(p.RestoreResult)
	}

	if err := r.invalidateRecord(ctx, p); err != nil {
		return err
	}
	p.wasEmpty = p.catchUp == nil && !r.isOriginal(p, p.target) && r.isEmpty(ctx, p.As)

	var lastFailure error
	tally := &records.Tally{Started: time.Now()}
	done := r.Track(p.Bucket, tally, total)
	target := records.ReportWrites(r.cluster.Keys(p.As), func(key string) { r.writes.Add(p.As, key) })
	err = records.Import(ctx, input, target, tally, records.ImportOptions{
		Concurrency: r.InFlight, RetryTimeout: retryTimeout, RunID: rand.Text(), Now: r.clock.now,
		KeepExisting: !r.Replace && p.catchUp == nil, DeleteExpired: p.catchUp != nil,
		Documents: p.settings.Policy == ring.PolicyMerge, KeepLatest: resolved,
		Write:  r.writeOptions(p),
		Failed: func(f records.Failure) { lastFailure = fmt.Errorf("key %q: %w", f.Key, f.Err) },
	})
	done()

	p.Counts = tally.Counts()
	if err := errors.Join(err, r.Report(p.RestoreResult)); err != nil {
		return err
	}
	if failed := p.Failed + p.Bad; failed > 0 {
		return fmt.Errorf("%s not restored; last failure: %w", humanize.Count(failed, "key"), lastFailure)
	}
	return r.finishBucket(ctx, p, keys)
}

func (r *restoreRun) writeOptions(p *bucketRestore) request.WriteOptions {
	o := request.WriteOptions{TTL: request.NoTTL} // each record has its own expiry, or none

	// The condition that keeps existing values can miss a put during a fault, which must then win by its timestamp.
	keepsExisting := !r.Replace && p.catchUp == nil
	if keepsExisting && p.settings.Policy == ring.PolicyLWW {
		o.Backdate = p.chain[len(p.chain)-1].Began
	}
	return o
}

// finishBucket checks the target after all keys have been written, and records what it holds.
func (r *restoreRun) finishBucket(ctx context.Context, p *bucketRestore, final *chainReader) error {
	// Check that the bucket was not dropped during the restore. The puts would not have failed, because they
	// auto-create the bucket, but its generation would have changed.
	current, err := r.cluster.BucketProperties(ctx, p.As)
	if errors.Is(err, request.ErrNoBucket) || err == nil && current.Generation != p.target.Generation {
		return errTargetDropped
	}

	if err == nil && p.catchUp != nil {
		err = r.checkCaughtUp(ctx, p, final)
	}
	if err == nil {
		r.saveRecord(ctx, p)
	}
	return err
}
