//go:build linux

package trial

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/internal/callers"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/jepsen/internal/nemesis"
	"github.com/hengedb/henge/ring"
)

// This file runs the callers that retry beside every workload, and describes the run to the model that judges them.

const (
	callInterval       = 200 * time.Millisecond
	viewSampleInterval = 50 * time.Millisecond
)

// runCallers sends calls to single nodes and through a client that knows all, until load is done.
func (t *testRun) runCallers(ctx, load context.Context) error {
	transport := t.testbed.remotes[0].node.Transport()
	transport.DialContext = t.dial
	defer transport.CloseIdleConnections()
	anyNode, err := t.testbed.cluster.Client(client.Options{HTTP: &http.Client{Transport: transport}})
	if err != nil {
		return fmt.Errorf("create the callers' client: %w", err)
	}

	sampling, stopSampling := context.WithCancel(ctx)
	sampled := make(chan error)
	go func() { sampled <- t.sampleViews(sampling) }()

	t.calls = callers.Run(ctx, load, callers.Options{
		Seed: t.opts.Seed, Interval: callInterval, BusyShare: 0.2, Now: t.world.Now, Logger: slog.New(slog.NewTextHandler(&t.callLog, nil)),
		DrawRoute: func(r *rand.Rand) (callers.Route, bool) {
			name, c := model.AnyNode, anyNode
			if n := draw.Pick(r, t.testbed.remotes...); n.Serving() && r.IntN(2) == 0 {
				name, c = n.Name(), n.client
			}
			return callers.Route{Node: name, Bucket: func(bucket string) kv.ExtendedBucket { return c.Bucket(bucket) }}, true
		},
	})

	stopSampling()
	return errors.Join(<-sampled, anyNode.Close())
}

// sampleViews records when each node serves, until ctx is done. The layout changes only when the spare replaces a member.
// Until the spare serves, a quorum of the old replicas without the dead one is also a quorum of the new ones.
func (t *testRun) sampleViews(ctx context.Context) (err error) {
	var layout *model.Layout
	var ids map[string]ring.NodeID
	current := make(map[*remoteNode]*model.View)
	for sleep(ctx, viewSampleInterval) {
		for _, n := range t.testbed.remotes {
			if !n.Serving() {
				delete(current, n)
				continue
			}

			// If a fault has just struck the node, the next sample repeats the request.
			if ids[n.Name()] == 0 {
				layout, ids, err = describeLayout(context.WithoutCancel(ctx), n.client)
				if err != nil {
					continue
				}
			}

			if current[n] == nil || current[n].Layout != layout {
				current[n] = &model.View{Node: n.Name(), ID: ids[n.Name()], From: t.world.Now(), Layout: layout}
				t.views = append(t.views, current[n])
			}
			current[n].To = t.world.Now()
		}
	}
	return err
}

// describeLayout returns a node's layout, and the IDs of the members by name.
func describeLayout(ctx context.Context, c *client.Client) (*model.Layout, map[string]ring.NodeID, error) {
	reported, err := c.Layout(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("read the layout: %w", err)
	}

	layout := &model.Layout{Buckets: callers.Buckets}
	ids := make(map[string]ring.NodeID)
	for _, n := range reported.Nodes {
		layout.Members = append(layout.Members, n.ID)
		ids[n.Name] = n.ID
	}

	for _, indexes := range reported.Replicas {
		var p model.Placement
		for _, i := range indexes {
			p.Serving = append(p.Serving, layout.Members[i])
		}
		if len(layout.Members) <= 3*len(indexes) { // the layout of a larger cluster does not show its fallbacks
			p.Usable = layout.Members
		}
		layout.Partitions = append(layout.Partitions, p)
	}
	return layout, ids, nil
}

// availabilityModel returns a model that knows which nodes and links each fault has struck.
func (t *testRun) availabilityModel(faults []evidence.Fault) *model.Model {
	options := model.Options{Views: t.views, Faults: t.hostStalls}
	for _, f := range faults {
		switch kind := nemesis.Kind(f.Kind); {
		case kind == nemesis.Links:
			i := slices.IndexFunc(t.steps, func(s executedStep) bool { return s.at == f.From })
			options.Faults = append(options.Faults, describeLinks(f, t.steps[i].Step)...)
			continue
		case kind == nemesis.Swap: // no step ends it, but the views show when the spare serves
			f.Kind = string(nemesis.Kill)
			f.To = f.From + stepDuration
		case kind == nemesis.Quota, kind == nemesis.Throttle: // the node is slow, but not silent
			f.Kind = "slowdisk"
			f.Delay = time.Second
		case modelKinds[kind] != nil:
			f.Kind = modelKinds[kind][0]
		}
		options.Faults = append(options.Faults, f)
	}
	return model.New(&model.Recorder{}, options)
}

// describeLinks returns a fault for each link of a step.
func describeLinks(f evidence.Fault, step nemesis.Step) (faults []evidence.Fault) {
	f.Kind = "slow"
	f.Delay = (step.State.Delay + step.State.Jitter) / 2 // the model counts it for both directions, but each has an edge
	f.Loss = step.State.Loss
	switch {
	case step.State.Cut:
		f.Kind = "oneway"
	case step.State.MTU > 0, step.State.BlockedPort > 0:
		f.Loss = 1
	}

	for _, edge := range step.Edges {
		f.Nodes = []string{edge.From, edge.To}
		faults = append(faults, f)
	}
	return faults
}
