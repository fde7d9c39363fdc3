package sim

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hengedb/henge"
)

// StartApp runs an application on every node, as if it embedded that node. Each running node calls app in a goroutine of
// its own once it is ready, and so does every later process, with the new henge.Node. StartApp returns immediately.
//
// The context ends when the process crashes or the lab is closed, and app must then return. Go cannot kill a goroutine,
// so app should keep the state that a crash would lose in local variables, and have no effects once the context is done.
func (l *Lab) StartApp(app func(ctx context.Context, node *henge.Node)) {
	for _, n := range l.nodes {
		n.mu.Lock()
		*n.apps = append(*n.apps, app)
		if n.proc != nil {
			l.runApp(n.proc, app)
		}
		n.mu.Unlock()
	}
}

// application is a program that embeds a node; see Lab.StartApp.
type application func(ctx context.Context, node *henge.Node)

func (l *Lab) runApp(p *nodeProcess, app application) {
	l.apps.Go(func() {
		if p.node.Ready(p.ctx) == nil && p.ctx.Err() == nil {
			app(p.ctx, p.node)
		}
	})
}

// appExitTimeout limits the virtual time that applications may take to return. Without a limit, one that ignores its
// context would keep the test running for ever.
const appExitTimeout = 10 * time.Minute

var errAppRunning = errors.New("a function passed to StartApp is still running; it must return when its context is done")

// awaitApps waits for the applications, whose contexts must have ended.
func (l *Lab) awaitApps() error {
	done := make(chan struct{})
	go func() {
		l.apps.Wait()
		close(done)
	}()

	select {
	case <-done:
		return nil
	case <-time.After(appExitTimeout):
		return errAppRunning
	}
}

// InjectFaults injects random faults for d of virtual time: network partitions, slow links, connection resets, crashes
// and power failures, as [Draw] generates them for the lab's seed. It then calls [Lab.Recover], so that the cluster is
// healthy when it returns. With Options.InterruptWrites, it also injects pauses and crashes between writes.
func (l *Lab) InjectFaults(ctx context.Context, d time.Duration) error {
	var members []string
	for _, n := range l.Members() {
		members = append(members, n.name)
	}
	faults := AllFaults()
	if len(members) == 1 { // there are no links
		faults = Faults{FaultKill, FaultPower}
	}

	// The time is part of the seed, so that a second call injects other faults. Recover ends those that outlast d.
	seed := hashParts(l.opts.Seed, uint64(l.Now()/time.Second))
	plan := Draw(seed, members, d, faults).With(l.drawMachineLoss(seed, members, d))
	plan = slices.DeleteFunc(plan, func(s Step) bool { return s.At >= d })

	end := time.Now().Add(d)
	l.writeFaults.setEnd(end)
	defer l.writeFaults.setEnd(time.Time{})
	if err := l.Apply(ctx, plan); err != nil {
		return err
	}
	if !sleep(ctx, time.Until(end)) {
		return context.Cause(ctx)
	}
	return l.Recover(ctx)
}
