package client

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// In each case, the first of three nodes has responded to a batch. The other two are the replicas of all its keys.
func TestNextResend(t *testing.T) {
	const hedgeDelay, lifetimeLeft = 100 * time.Millisecond, 300 * time.Millisecond
	const extended = lifetimeGrowth * hedgeDelay
	var (
		puts        = []request.Item{{Put: "a"}, {Put: "b"}}
		gets        = []request.Item{{Get: "a"}, {Get: "b"}}
		getThenPut  = []request.Item{{Get: "a"}, {Put: "a"}}
		noQuorum    = &request.QuorumError{Outcome: request.Unknown}
		overload    = request.ErrOverload
		expired     = request.ErrAttemptExpired
		unconfirmed = fmt.Errorf("%w, so the key may exist", request.ErrNoReplica)
	)

	for name, tc := range map[string]struct {
		items                       []request.Item
		errs                        []error
		isResend, triedAll, noRetry bool
		minLifetime                 time.Duration
		timeLeft                    time.Duration // 0 for plenty
		want                        resend
	}{
		"all succeed":              {items: puts, errs: []error{nil, nil}},
		"the errors are final":     {items: puts, errs: []error{request.ErrPrecondition, request.ErrTooLarge}},
		"the whole request failed": {items: gets, errs: []error{&Error{Cause: overload}, &Error{Cause: expired}}},

		"a write waits for its attempt to expire": {
			items: puts, errs: []error{nil, noQuorum},
			want: resend{part: []int{1}, isRetry: true, delay: lifetimeLeft, changesNode: true},
		},
		"later items of the key follow": {
			items: []request.Item{{Put: "a"}, {Delete: "a"}, {Put: "b"}, {Put: "a"}}, errs: []error{nil, noQuorum, nil, nil},
			want: resend{part: []int{1, 3}, isRetry: true, delay: lifetimeLeft, changesNode: true, minLifetime: extended},
		},
		"a get fails over at once": {
			items: gets, errs: []error{noQuorum, nil},
			want: resend{part: []int{0}, isRetry: true, changesNode: true},
		},
		"a second failover backs off": {
			items: gets, errs: []error{noQuorum, nil}, isResend: true,
			want: resend{part: []int{0}, isRetry: true, delay: hedgeDelay, changesNode: true},
		},
		"no node is left to try": {
			items: gets, errs: []error{noQuorum, nil}, triedAll: true,
			want: resend{part: []int{0}, isRetry: true, delay: hedgeDelay, changesNode: true, minLifetime: extended},
		},
		"an overloaded node is used again": {
			items: gets, errs: []error{overload, nil},
			want: resend{part: []int{0}, isRetry: true, delay: hedgeDelay, minLifetime: extended},
		},

		"a fallback's result is not accepted": {
			items: gets, errs: []error{unconfirmed, request.ErrNotFound},
			want: resend{part: []int{0}, isRetry: true, changesNode: true, minLifetime: extended},
		},
		"a fallback's result is the last resort": {items: gets, errs: []error{unconfirmed, nil}, triedAll: true},
		"a get would see a later write":          {items: getThenPut, errs: []error{noQuorum, nil}},
		"a get precedes a rejected write": {
			items: getThenPut, errs: []error{noQuorum, request.ErrPrecondition},
			want: resend{part: []int{0, 1}, isRetry: true, delay: lifetimeLeft, changesNode: true, minLifetime: extended},
		},

		"some items expired on a busy node": {
			items: puts, errs: []error{nil, expired},
			want: resend{part: []int{1}, minLifetime: extended},
		},
		"all items expired": {
			items: puts, errs: []error{expired, expired},
			want: resend{part: []int{0, 1}, changesNode: true, minLifetime: extended},
		},
		"the time suffices only for expired items": {
			items: puts, errs: []error{noQuorum, expired}, timeLeft: lifetimeLeft + hedgeDelay,
			want: resend{part: []int{1}, minLifetime: extended},
		},
		"retries are disabled": {items: puts, errs: []error{noQuorum, nil}, noRetry: true},

		"an outage limits the lifetime": {
			items: puts, errs: []error{noQuorum, expired}, triedAll: true, minLifetime: time.Second,
			want: resend{part: []int{0, 1}, isRetry: true, delay: lifetimeLeft, changesNode: true, minLifetime: outagePollInterval, isPoll: true},
		},
		"overload does not limit the lifetime": {
			items: puts, errs: []error{overload, nil}, minLifetime: time.Second,
			want: resend{part: []int{0}, isRetry: true, delay: lifetimeLeft, minLifetime: 4 * time.Second},
		},
		"expiries do not limit the lifetime": {
			items: puts, errs: []error{expired, expired}, minLifetime: time.Second,
			want: resend{part: []int{0, 1}, changesNode: true, minLifetime: 4 * time.Second},
		},
		"gets have the same limit, but do not poll": {
			items: gets, errs: []error{noQuorum, nil}, triedAll: true, minLifetime: time.Second,
			want: resend{part: []int{0}, isRetry: true, delay: hedgeDelay, changesNode: true, minLifetime: outagePollInterval},
		},
	} {
		topo := &topology{}
		for id := ring.NodeID(1); id <= 3; id++ {
			topo.nodes = append(topo.nodes, &node{id: id, up: true, nodeHealth: &nodeHealth{}})
		}
		topo.replicas = slices.Repeat([][]*node{topo.nodes[1:]}, 64)

		plan := &nodePlan{topo: topo}
		for i, n := range topo.nodes {
			if i == 0 || tc.triedAll {
				plan.markTried(n)
			}
		}

		r := &batchRound{
			bucket: "b", items: tc.items, plan: plan, topo: topo, isResend: tc.isResend, allowsRetries: !tc.noRetry,
			hedgeDelay: hedgeDelay, minLifetime: tc.minLifetime, lifetimeLeft: lifetimeLeft, timeLeft: cmp.Or(tc.timeLeft, time.Minute),
		}
		for i, err := range tc.errs {
			r.part = append(r.part, i)
			result := request.BatchResult{Err: err}
			if errors.Is(err, unconfirmed) {
				result.Value.Answers = request.Answers{Got: 2, Need: 2}
			}
			r.results = append(r.results, result)
		}

		got := nextResend(r)
		if len(got.part) == 0 { // the other fields then have no meaning
			got = resend{}
		}
		if !reflect.DeepEqual(got, tc.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, tc.want)
		}
	}
}
