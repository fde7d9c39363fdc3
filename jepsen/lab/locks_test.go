package lab

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/must"
)

const (
	lockTTL       = 2 * time.Second
	lockRunLength = 40 * time.Second
	// unconditionalLock is the lock whose claims are written without their condition. Every racing claim is then
	// stored, which is the worst that a cluster below format level 3 can do.
	unconditionalLock = "unconditional"
)

var lockNames = []string{"conditional", unconditionalLock}

// lockClient is one contender's view of the cluster. It uses the first serving node from its own on, and has the wall
// clock of its own node. Locks need only Get and Put.
type lockClient struct {
	kv.Bucket
	lab    *Lab
	home   int
	ahead  time.Duration // added to the node's clock offset
	isDead atomic.Bool
}

func (c *lockClient) call(f func(*henge.Bucket) error) error {
	for i := range c.lab.nodes {
		n := c.lab.nodes[(c.home+i)%len(c.lab.nodes)]
		if p := n.Process(); p != nil && n.Serving() && !c.isDead.Load() {
			if err := f(p.Bucket("default")); n.Alive(p) && !errors.Is(err, henge.ErrClosed) {
				return err
			}
			break
		}
	}
	return henge.ErrTimeout
}

// shiftClaim converts a claim's end from this process's clock to the contender's (sign 1) or back (sign -1).
func (c *lockClient) shiftClaim(data []byte, sign int) ([]byte, error) {
	var claim struct {
		Token  int64     `json:"token"`
		Holder string    `json:"holder"`
		Until  time.Time `json:"until,omitzero"`
	}
	if err := json.Unmarshal(data, &claim); err != nil || claim.Until.IsZero() {
		return data, err
	}
	n := c.lab.nodes[c.home]
	n.mu.Lock()
	defer n.mu.Unlock()
	claim.Until = claim.Until.Add(time.Duration(sign) * (n.clockOffset + c.ahead))
	return json.Marshal(claim)
}

func (c *lockClient) Get(ctx context.Context, key string, o henge.ReadOptions) (v henge.Value, err error) {
	err = c.call(func(b *henge.Bucket) (err error) { v, err = b.Get(ctx, key, o); return err })
	v = v.Clone()
	for i := 0; err == nil && i < len(v.Siblings); i++ {
		v.Siblings[i].Data, err = c.shiftClaim(v.Siblings[i].Data, -1)
	}
	c.lab.Sometimes.SawIf(len(v.Siblings) > 1, "a lock had concurrent claims")
	return v, err
}

func (c *lockClient) Put(ctx context.Context, key string, value []byte, o henge.WriteOptions) (r henge.Receipt, err error) {
	if key == unconditionalLock {
		o.IfMatch, o.IfNoneMatch = "", ""
	}
	if value, err = c.shiftClaim(value, 1); err == nil {
		err = c.call(func(b *henge.Bucket) (err error) { r, err = b.Put(ctx, key, value, o); return err })
	}
	c.lab.Sometimes.SawIf(errors.Is(err, henge.ErrWriteConflict), "a claim had a write conflict")
	return r, err
}

// lockGrant records when a lease was requested, when it was granted, and when its holder stopped relying on it.
type lockGrant struct {
	token                     int64
	requested, granted, ended time.Duration
}

// checkGrants returns the anomalies among the grants of one lock. Leases may overlap only if clocks were wrong.
func checkGrants(grants []lockGrant, mayOverlap bool) (anomalies []string) {
	slices.SortStableFunc(grants, func(a, b lockGrant) int { return cmp.Compare(a.token, b.token) })
	for i, a := range grants {
		for _, b := range grants[i+1:] {
			switch {
			case a.token == b.token:
				anomalies = append(anomalies, fmt.Sprintf("token granted twice: %v and %v", a, b))
			case b.granted < a.requested:
				anomalies = append(anomalies, fmt.Sprintf("token out of order: %v after %v", a, b))
			case b.granted < a.ended && !mayOverlap:
				anomalies = append(anomalies, fmt.Sprintf("leases overlap: %v and %v", a, b))
			}
		}
	}
	return anomalies
}

func (g lockGrant) String() string {
	return fmt.Sprintf("token %d (requested at %v, held from %v to %v)", g.token, g.requested, g.granted, g.ended)
}

func TestCheckGrants_FindsAnomalies(t *testing.T) {
	first := lockGrant{token: 5, requested: 10, granted: 20, ended: 30}
	for want, second := range map[string]lockGrant{
		"":                    {6, 15, 30, 40},
		"token granted twice": {5, 40, 50, 60},
		"token out of order":  {4, 40, 50, 60},
		"leases overlap":      {6, 15, 29, 40},
	} {
		if got, _, _ := strings.Cut(strings.Join(checkGrants([]lockGrant{first, second}, false), ""), ":"); got != want {
			t.Errorf("%v: got %q, want %q", second, got, want)
		}
	}
}

// lockWorkload has a contender for each lock at each node.
type lockWorkload struct {
	t   *testing.T
	lab *Lab

	mu     sync.Mutex
	grants map[string][]lockGrant
}

// hold waits for a lock until ctx is done, and then keeps it for d or until it is lost. A holder that dies can neither
// renew nor release its lease.
func (w *lockWorkload) hold(ctx context.Context, c *lockClient, name string, d time.Duration, dies bool) error {
	g := lockGrant{requested: w.lab.Now()}
	lease, err := kv.Lock(ctx, c, name, kv.LockOptions{TTL: lockTTL})
	if err != nil {
		return err
	}
	g.token, g.granted = lease.Token(), w.lab.Now()
	isLost := !sleep(lease.Context(), d)
	if c.isDead.Store(dies); dies {
		<-lease.Context().Done()
	}
	g.ended = w.lab.Now()
	err = lease.Unlock(w.t.Context())
	w.lab.Sometimes.Saw("a lock was granted")
	w.lab.Sometimes.SawIf(err == nil && d > lockTTL, "a lease was renewed and released")
	w.lab.Sometimes.SawIf(isLost, "a lease was lost")
	w.lab.Sometimes.SawIf(dies, "a holder died")
	w.mu.Lock()
	defer w.mu.Unlock()
	w.grants[name] = append(w.grants[name], g)
	return nil
}

// contend competes for a lock until stop is done. Most leases are short, so that many races occur.
func (w *lockWorkload) contend(stop context.Context, r *rand.Rand, home int, name string) {
	for sleep(stop, randomDuration(r, 0, 400)) {
		d := randomDuration(r, 0, 40)
		if r.IntN(25) == 0 {
			d = randomDuration(r, 500, 4000)
		}
		ctx, cancel := context.WithTimeout(w.t.Context(), randomDuration(r, 1000, 3000))
		err := w.hold(ctx, &lockClient{lab: w.lab, home: home}, name, d, r.IntN(40) == 0)
		if cancel(); err != nil && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled) {
			w.t.Errorf("lock %s failed before its deadline: %v", name, err)
		}
	}
}

// simulateLocks runs the lock workload under the plan of each seed, and checks all grants, including one after the
// faults have ended.
func simulateLocks(t *testing.T, draw func(seed uint64) (Options, Plan), events ...string) {
	t.Helper()
	must.SkipIfShort(t)
	t.Parallel()
	all := requireEvents(append(events, "a lease was renewed and released", "a holder died", "a lock had concurrent claims")...)
	all.overSeeds(t, 0, 1, func(t *testing.T, seed uint64) {
		o, plan := draw(seed)
		o.Seed = seed
		hasWrongClocks := slices.ContainsFunc(plan, func(s Step) bool { return s.Do == FaultClock })
		withLab(t, o, func(t *testing.T, l *Lab) {
			w := &lockWorkload{t: t, lab: l, grants: make(map[string][]lockGrant)}
			stop, cancel := context.WithTimeout(t.Context(), lockRunLength)
			defer cancel()
			var contenders sync.WaitGroup
			for _, name := range lockNames {
				for home := range l.nodes {
					r := rand.New(rand.NewPCG(seed, hashString(name+l.nodes[home].name)))
					contenders.Go(func() { w.contend(stop, r, home, name) })
				}
			}
			err := l.Apply(t.Context(), slices.DeleteFunc(plan, func(s Step) bool { return s.At > lockRunLength }))
			contenders.Wait()
			must.Do(t, errors.Join(err, l.Recover(t.Context())))
			for _, name := range lockNames {
				last := &lockClient{lab: l, home: slices.Index(l.nodes, l.Members()[0])}
				if hasWrongClocks {
					last.ahead = time.Hour // a claim may end minutes from now
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				if err := w.hold(ctx, last, name, 0, false); err != nil {
					t.Errorf("lock %s is unavailable after the faults have ended: %v", name, err)
				}
				cancel()
				if anomalies := checkGrants(w.grants[name], hasWrongClocks); len(anomalies) > 0 {
					t.Errorf("locks: invalid: %s has %d anomalies, the first: %s", name, len(anomalies), anomalies[0])
				}
			}
			all.Add(l.Sometimes.Counts())
		})
	})
}

// Links are cut in turn, for too short a time to be detected, which often gives a key two coordinators.
func TestLockSimulation_CutLinks(t *testing.T) {
	simulateLocks(t, func(seed uint64) (_ Options, plan Plan) {
		r, nodes := rand.New(rand.NewPCG(seed, hashString("cuts"))), nodeNames(1, 5)
		for at := time.Duration(0); at < lockRunLength; at += randomDuration(r, 300, 2000) {
			plan = append(plan, Step{At: at, Do: EndHeal})
			for range 1 + r.IntN(4) {
				pair := r.Perm(len(nodes))
				a, b := nodes[pair[0]], nodes[pair[1]]
				plan = append(plan, Step{At: at, Do: FaultOneWay, From: a, To: b}, Step{At: at, Do: FaultOneWay, From: b, To: a})
			}
		}
		return Options{}, plan
	})
}

// Contenders and nodes have clocks that are wrong by up to five minutes. Leases may then overlap, but tokens still grow.
func TestLockSimulation_Clocks(t *testing.T) {
	simulateLocks(t, func(seed uint64) (Options, Plan) {
		nodes := nodeNames(1, 5)
		return Options{}, Draw(seed, nodes, lockRunLength, AllFaults()).With(DrawClocks(seed, nodes, lockRunLength))
	}, "fault clock")
}

// Each node fails in turn, and so at some point the lock's coordinator does. The holder keeps its lease throughout.
func TestLock_SurvivesCoordinatorFailure(t *testing.T) {
	withLab(t, Options{Seed: 1}, func(t *testing.T, l *Lab) {
		lease := must.Get(kv.Lock(t.Context(), &lockClient{lab: l}, "job", kv.LockOptions{TTL: lockTTL}))(t)
		for _, fault := range []Kind{FaultKill, FaultPower} {
			for _, n := range l.nodes {
				must.Do(t, l.Apply(t.Context(), Plan{{Do: fault, Node: n.name}, {At: 2 * lockTTL, Do: EndStart, Node: n.name}}))
				if !sleep(lease.Context(), settleTime) {
					t.Fatalf("%s of %s: %v", fault, n.name, context.Cause(lease.Context()))
				}
			}
		}
		must.Do(t, lease.Unlock(t.Context()))
	})
}

// In a network partition, exactly one side can acquire a lock, although both have enough nodes for a sloppy quorum.
func TestLock_OneSideOfPartition(t *testing.T) {
	withLab(t, Options{Seed: 1, Detect: time.Second}, func(t *testing.T, l *Lab) {
		l.Net.Split(nodeNames(1, 2), nodeNames(3, 5))
		time.Sleep(settleTime)
		for i := range 20 {
			var errs []error
			for _, home := range []int{0, 4} {
				lease, err := kv.TryLock(t.Context(), &lockClient{lab: l, home: home}, fmt.Sprint("job", i), kv.LockOptions{})
				if err == nil {
					must.Do(t, lease.Unlock(t.Context()))
				} else {
					errs = append(errs, err)
				}
			}
			if len(errs) != 1 || !errors.Is(errs[0], henge.ErrQuorum) {
				t.Errorf("lock %d: got the errors %v, want ErrQuorum on one side", i, errs)
			}
		}
	})
}
