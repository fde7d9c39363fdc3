package api_test

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/wire"
)

// Expiry events arrive as NDJSON and as server-sent events, and requests that mix the two feeds are rejected.
func TestChanges_Expiries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := openNode(t).Handler()
		setBucket := func(settings string, status int) string {
			return requireStatus(t, doRequest(t, h, newRequest("PUT", cartBucket, settings, "Content-Type", "application/json")), status).body
		}

		setBucket(`{"expiries":true}`, 400)
		setBucket(`{"changes":true}`, 200)
		p := decodeProblem(t, requireStatus(t, doRequest(t, h, newRequest("GET", cartChanges+"?expiries=true", "")), 409))
		if p.Code != "changes_off" || !strings.Contains(p.Detail, "--expiries") {
			t.Errorf("without the setting: %+v", p)
		}
		if body := setBucket(`{"expiries":true}`, 200); !strings.Contains(body, `"expiries":true`) {
			t.Errorf("got the settings %s", body)
		}

		requireStatus(t, doRequest(t, h, newRequest("PUT", cartBucket+"/keys/alice", "1", wire.TTL, "1s")), 204)
		_, changeCursor := pollChanges(t, h, "now", "")
		time.Sleep(3 * time.Second)
		events, expiryCursor := pollChanges(t, h, "now", "&expiries=true")
		if len(events) != 1 || events[0].String() != "alice" || !events[0].Expired || !events[0].Deleted {
			t.Errorf("got %+v, want the expiry of alice", events)
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		w := httptest.NewRecorder()
		h.ServeHTTP(w, newRequest("GET", cartChanges+"?expiries=true", "", "Accept", wire.EventStream).WithContext(ctx))
		if got := w.Body.String(); !strings.Contains(got, "event: change\ndata: {\"key\":\"alice\"") || !strings.Contains(got, `"expired":true`) {
			t.Errorf("got the server-sent events %q", got)
		}

		for query, field := range map[string]string{
			"expiries=true&since=start":           "since",
			"expiries=true&since=" + changeCursor: "since",
			"since=" + expiryCursor:               "since",
			"expiries=true&renewals=true":         "renewals",
		} {
			if p := decodeProblem(t, requireStatus(t, doRequest(t, h, newRequest("GET", cartChanges+"?"+query, "")), 400)); p.Field != field {
				t.Errorf("%s: got %+v, want the field %s", query, p, field)
			}
		}
	})
}
