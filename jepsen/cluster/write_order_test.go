//go:build unix && long

package cluster_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// startWithBuckets starts three nodes, with a bucket of each policy that is named after it. HENGE_BINARY selects another
// build, such as a release.
func startWithBuckets(t *testing.T, policies ...string) (*cluster.Cluster, *client.Client) {
	binary := os.Getenv("HENGE_BINARY")
	if binary == "" {
		binary = cluster.Built(t)
	}
	c := cluster.Run(t, cluster.Options{Binary: binary})

	direct := must.Get(c.Nodes()[0].Client(client.Options{Timeout: waitTimeout}))(t)
	t.Cleanup(func() { must.Do(t, direct.Close()) })
	for _, policy := range policies {
		must.Get(direct.EnsureBucket(t.Context(), policy, client.BucketChange{Policy: &policy}))(t)
		cluster.Eventually(t, waitTimeout, "write to all replicas", func() (bool, string) {
			_, err := direct.Bucket(policy).Put(t.Context(), "warm-up", []byte("{}"), request.WriteOptions{W: request.All})
			return err == nil, fmt.Sprint(err)
		})
	}
	return c, direct
}

// expectOnlyValues fails the test unless all replicas together have just the given value for each key.
func expectOnlyValues(t *testing.T, n *cluster.Node, bucket string, want map[string]string) {
	t.Helper()
	var wrong []string
	for key, value := range want {
		cluster.Eventually(t, waitTimeout, "read from all replicas", func() (bool, string) {
			status, body, err := sendKeyRequestWithQuery(t, http.MethodGet, n, bucket, key, "?r=all", nil)
			isRead := err == nil && status < http.StatusInternalServerError
			if isRead && string(body) != value {
				wrong = append(wrong, fmt.Sprintf("%s: %d %.600s", key, status, body))
			}
			return isRead, fmt.Sprint(status, err)
		})
	}
	if len(wrong) > 0 {
		t.Errorf("%d of %d keys in bucket %s are wrong, such as %s", len(wrong), len(want), bucket, wrong[0])
	}
}

// sendAttempt sends one attempt of a write. firstSent is zero unless it is a retry.
func sendAttempt(ctx context.Context, method, url, body string, deadline, firstSent time.Time) (int, []byte, error) {
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	r.Header.Set(wire.Idempotency, "x")
	r.Header.Set(wire.AttemptDeadline, fmt.Sprint(deadline.UnixMilli()))
	if !firstSent.IsZero() {
		r.Header.Set(wire.RetryAge, fmt.Sprint(time.Since(firstSent).Milliseconds()))
	}

	response, err := httpClient.Do(r)
	if err != nil {
		return 0, nil, err
	}
	text, err := io.ReadAll(response.Body)
	return response.StatusCode, text, errors.Join(err, response.Body.Close())
}

// putWithDeadlines follows the retry rules until the put is acknowledged.
func putWithDeadlines(t *testing.T, n *cluster.Node, bucket, key, value string) {
	url := n.URL + "/v1/buckets/" + bucket + "/keys/" + key + longTimeoutQuery
	var firstSent time.Time
	for began, window := time.Now(), 150*time.Millisecond; window < waitTimeout; window *= 2 {
		deadline := time.Now().Add(window)
		if status, _, err := sendAttempt(t.Context(), http.MethodPut, url, value, deadline, firstSent); err == nil && status < http.StatusMultipleChoices {
			return
		}
		firstSent = began
		time.Sleep(time.Until(deadline))
	}
	t.Errorf("no attempt to put %s/%s has succeeded", bucket, key)
}

// In a rolling restart, a coordinator that has missed a put learns of it from a slow replica, after the next put's deadline.
func TestWriteOrder_RollingRestartWithSlowReplica(t *testing.T) {
	policies := []string{ring.PolicySiblings, ring.PolicyMerge}
	c, direct := startWithBuckets(t, policies...)
	stale, second, slow := c.Nodes()[0], c.Nodes()[1], c.Nodes()[2]

	// Choose keys for which the second node takes over from the first, so that it has the hints.
	layout := must.Get(direct.Layout(t.Context()))(t)
	want := map[string]map[string]string{}
	for _, bucket := range policies {
		want[bucket] = map[string]string{}
		for i := 0; len(want[bucket]) < 5; i++ {
			replicas := layout.Replicas[ring.PositionOf(bucket, fmt.Sprint(i)).Partition(layout.Partitions)]
			if layout.Nodes[replicas[0]].Name == stale.Name && layout.Nodes[replicas[1]].Name == second.Name {
				want[bucket][fmt.Sprint(i)] = `{"new":1}`
			}
		}
	}
	var puts sync.WaitGroup
	startPuts := func(n *cluster.Node, value string) {
		for bucket, keys := range want {
			for key := range keys {
				puts.Go(func() { putWithDeadlines(t, n, bucket, key, value) })
			}
		}
	}

	must.Do(t, stale.Stop(t.Context()))
	startPuts(second, `{"old":1}`)
	puts.Wait()
	must.Do(t, second.Stop(t.Context()))
	must.Do(t, stale.Start(t.Context()))
	putWithDeadlines(t, stale, policies[0], "warm-up", "{}")

	must.Do(t, slow.Pause())
	startPuts(stale, `{"new":1}`)
	time.Sleep(250 * time.Millisecond)
	must.Do(t, slow.Resume())
	puts.Wait()

	must.Do(t, second.Start(t.Context()))
	for bucket, values := range want {
		expectOnlyValues(t, slow, bucket, values)
	}
}

// An import writes each key three times while one node after another is paused, and leaves only the last value.
func TestWriteOrder_ImportUnderPauses(t *testing.T) {
	c, _ := startWithBuckets(t)
	im := startImport(t, c)

	done := make(chan struct{})
	go func() {
		defer close(done)
		time.Sleep(time.Second)
		for i := range 18 {
			n := c.Nodes()[i%3]
			err := n.Pause()
			time.Sleep(time.Duration(300+i%4*200) * time.Millisecond)
			if err := errors.Join(err, n.Resume()); err != nil {
				t.Error(err)
			}
			time.Sleep(time.Duration(i%5*30) * time.Millisecond)
		}
	}()

	// The writes of a key are about 100 ms apart, so that many have different coordinators.
	const distance = 20
	want := map[string]string{}
	for i, isDone := 0, false; !isDone; i++ {
		for version := range 3 {
			key := fmt.Sprint("k", i-version*distance)
			want[key] = fmt.Sprintf(`{"Package":%q,"version":%d}`, key, version)
			im.writeRecords([]importRecord{{key, []byte(want[key])}})
		}
		select {
		case <-done:
			isDone = true
		case <-time.After(5 * time.Millisecond):
		}
	}

	summary := im.closeAndWait()
	t.Logf("%d keys: %+v", len(want), summary)
	expectOnlyValues(t, c.Nodes()[0], importBucket, want)
}

// A batch deletes and then puts each key while the quorum is lost. Resending only its failed items loses no put.
func TestWriteOrder_FailedBatchItemsAreResent(t *testing.T) {
	policies := []string{ring.PolicySiblings, ring.PolicyLWW}
	c, _ := startWithBuckets(t, policies...)
	nodes := c.Nodes()

	for _, bucket := range policies {
		var lines []string
		want := map[string]string{}
		for i := range 30 {
			want[fmt.Sprint(i)] = "new"
			lines = append(lines, fmt.Sprintf(`{"delete":"%d","operation":"d"}`, i), fmt.Sprintf(`{"put":"%d","value":"new","operation":"p"}`, i))
		}

		must.Do(t, errors.Join(nodes[1].Pause(), nodes[2].Pause()))
		resumed := make(chan error, 1)
		time.AfterFunc(1200*time.Millisecond, func() { resumed <- errors.Join(nodes[1].Resume(), nodes[2].Resume()) })

		var firstSent time.Time
		for began := time.Now(); len(lines) > 0; firstSent = began {
			deadline := time.Now().Add(4 * time.Second)
			status, body, err := sendAttempt(t.Context(), http.MethodPost, nodes[0].URL+"/v1/buckets/"+bucket+"/batch", strings.Join(lines, "\n"), deadline, firstSent)
			if err != nil || status != http.StatusOK || time.Since(began) > waitTimeout {
				t.Fatalf("the batch returned %d %s, %v", status, body, err)
			}

			lines = failedLines(t, lines, body)
			if len(lines) > 0 {
				t.Logf("%s: resending %d items", bucket, len(lines))
				time.Sleep(time.Until(deadline))
			}
		}

		must.Do(t, <-resumed)
		expectOnlyValues(t, nodes[0], bucket, want)
	}
}

// failedLines returns the lines of a batch for which the response has an error, in their order.
func failedLines(t *testing.T, lines []string, response []byte) (failed []string) {
	hasFailed := make([]bool, len(lines))
	for text := range bytes.Lines(response) {
		var result wire.BatchResult
		must.Do(t, json.Unmarshal(text, &result))
		if result.Problem != nil {
			hasFailed[*result.N] = true
		}
	}

	for i, line := range lines {
		if hasFailed[i] {
			failed = append(failed, line)
		}
	}
	return failed
}
