//go:build unix && long

package cluster_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/jepsen/cluster"
)

// waitTimeout bounds waits for events that must happen. It is generous enough for a busy host.
const waitTimeout = time.Minute

// importBucket receives the imported records.
const importBucket = "packages"

// The environment variable recordCountEnv overrides the number of records to import. The default takes a few seconds.
const (
	recordCountEnv     = "HENGE_CLUSTER_RECORDS"
	defaultRecordCount = 1000
)

type importRecord struct {
	key  string
	line []byte
}

// makeRecords generates JSON records that resemble the entries of a package catalogue.
func makeRecords(t *testing.T) []importRecord {
	t.Helper()
	all := make([]importRecord, defaultRecordCount)
	if text := os.Getenv(recordCountEnv); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil {
			t.Fatalf("%s: %v", recordCountEnv, err)
		}
		all = make([]importRecord, n)
	}
	for i := range all {
		key := fmt.Sprintf("package-%d", i)
		all[i] = importRecord{key, fmt.Appendf(nil, `{"Package":%q,"Description":"%x"}`, key, incompressibleValue(i)[:100+i%400])}
	}
	return all
}

// httpClient is used instead of the Go client, which would fail over to another node.
var httpClient = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}, Timeout: 10 * time.Second}

// sendKeyRequest sends one request for a key and returns the status code and body.
func sendKeyRequest(t *testing.T, method string, n *cluster.Node, bucket, key string, value []byte) (int, []byte, error) {
	t.Helper()
	return sendKeyRequestWithQuery(t, method, n, bucket, key, "", value)
}

// longTimeoutQuery is for requests whose latency is not under test, because a busy host or disk can stall for longer
// than the default second. It is below the timeout of httpClient.
const longTimeoutQuery = "?timeout=9s"

func sendKeyRequestWithQuery(t *testing.T, method string, n *cluster.Node, bucket, key, query string, value []byte) (int, []byte, error) {
	t.Helper()
	return sendRequest(t, method, n, "/v1/buckets/"+bucket+"/keys/"+url.PathEscape(key)+query, value)
}

// sendRequest sends one request to n and returns the status code and body.
func sendRequest(t *testing.T, method string, n *cluster.Node, path string, value []byte) (int, []byte, error) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, n.URL+path, bytes.NewReader(value))
	if err != nil {
		return 0, nil, err
	}
	response, err := httpClient.Do(r)
	if err != nil {
		return 0, nil, err
	}
	body, err := io.ReadAll(response.Body)
	return response.StatusCode, body, errors.Join(err, response.Body.Close())
}

// findMissing reads every record through n. It returns the key and the response for each record that does not have its
// imported value.
func findMissing(t *testing.T, n *cluster.Node, bucket string, records []importRecord) []string {
	t.Helper()
	var mu sync.Mutex
	var wrong []string
	todo := make(chan importRecord)
	var wg sync.WaitGroup
	for range 32 {
		wg.Go(func() {
			for r := range todo {
				if problem := verifyRecord(t, n, bucket, r); problem != "" {
					mu.Lock()
					wrong = append(wrong, r.key+": "+problem)
					mu.Unlock()
				}
			}
		})
	}
	for _, r := range records {
		todo <- r
	}
	close(todo)
	wg.Wait()
	return wrong
}

// verifyRecord reads r through n, and returns "" if the value is correct or else a description of the response. It uses
// a strict quorum, because on a busy host or after a restart nodes may suspect each other, and a sloppy quorum could
// then consist of empty fallbacks. Network errors, 503 and 504 say nothing about the record and are retried.
func verifyRecord(t *testing.T, n *cluster.Node, bucket string, r importRecord) string {
	begun := time.Now()
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for {
		status, body, err := sendKeyRequestWithQuery(t, http.MethodGet, n, bucket, r.key, "?strict=true", nil)
		conclusive := err == nil && status != http.StatusServiceUnavailable && status != http.StatusGatewayTimeout
		if conclusive && status == http.StatusOK && bytes.Equal(body, r.line) {
			return ""
		}
		if conclusive || time.Since(begun) > waitTimeout {
			return fmt.Sprintf("%d %.300q %v", status, body, err)
		}
		<-ticker.C
	}
}
