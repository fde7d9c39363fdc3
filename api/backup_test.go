package api_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

const backupRecord = `{"began":"2020-01-02T03:04:05Z"}`

func TestBackup_Record(t *testing.T) {
	h := openNode(t).Handler()
	for _, body := range []string{`{}`, `{"began":"yesterday"}`} {
		requireStatus(t, doRequest(t, h, newRequest("POST", wire.ClusterBackup, body)), 400)
	}
	requireStatus(t, doRequest(t, h, newRequest("POST", wire.ClusterBackup, `{"began":"`+strings.Repeat("1", 1<<20)+`"}`)), 413)

	requireStatus(t, doRequest(t, h, newRequest("POST", wire.ClusterBackup, backupRecord)), 204)
	if status := doRequest(t, h, newRequest("GET", wire.Cluster, "")).body; !strings.Contains(status, `"last_backup":"2020-01-02T03:04:05Z"`) {
		t.Errorf("the status lacks the backup: %s", status)
	}
}

// failingRecorder is a fakeNode that cannot record a backup.
type failingRecorder struct{ fakeNode }

func (r *failingRecorder) RecordBackup(context.Context, time.Time) error { return r.err }

func TestBackup_RecordFails(t *testing.T) {
	for err, status := range map[error]int{request.ErrNotReady: 503, request.ErrLevel: 409} {
		node := &failingRecorder{fakeNode{err: err}}
		h := must.Get(api.New(api.Options{Keys: node, Admin: node}))(t)
		requireStatus(t, doRequest(t, h, newRequest("POST", wire.ClusterBackup, backupRecord)), status)
	}
}
