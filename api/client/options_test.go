package client_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
)

// A bare host:port is accepted, because that is how "henge status" prints addresses.
func TestOptions_URLWithoutScheme(t *testing.T) {
	server := httptest.NewServer(openNode(t).Handler())
	defer server.Close()
	c := must.Get(client.New(client.Options{URLs: []string{server.Listener.Addr().String()}}))(t)
	defer func() { must.Do(t, c.Close()) }()
	must.Get(c.Bucket("default").Put(t.Context(), "k", []byte("v"), client.WriteOptions{}))(t)
}

func TestOptions_URLErrorHidesPassword(t *testing.T) {
	for _, raw := range []string{"://", ":7420", "me:hunter2@node:7420", "node", "http:/node:7420", "http://", "http://me:hunter2", "http://me:hunter2@node:7420", "http://me:hunter2@no de", "ftp://node"} {
		_, err := client.New(client.Options{URLs: []string{raw}})
		if err == nil {
			t.Errorf("%q was accepted", raw)
			continue
		}
		if text := err.Error(); strings.Contains(text, "hunter2") || !strings.Contains(text, "want http://host:port") && !strings.Contains(text, "no user") {
			t.Errorf("%q: %s", raw, text)
		}
	}
}

func TestOptions_Invalid(t *testing.T) {
	for name, o := range map[string]client.Options{
		"no URL":                    {},
		"an address without a port": {URLs: []string{"127.0.0.1"}},
		"an unsupported scheme":     {URLs: []string{"ftp://x"}},
		"a malformed URL":           {URLs: []string{"http://u:secret@x:%zz"}},
		"a URL with a password":     {URLs: []string{"http://u:secret@x"}},
		"negative MaxConns":         {URLs: []string{"http://x"}, MaxConns: -1},
		"a negative timeout":        {URLs: []string{"http://x"}, Timeout: -1},
	} {
		if _, err := client.New(o); err == nil {
			t.Errorf("%s: New succeeded", name)
		} else if strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: the error reveals the password: %v", name, err)
		}
	}
}

// A context deadline extends a call up to one minute, unless the call's or the client's options set a timeout. The
// remaining time is passed to the node.
func TestTimeout_ContextDeadline(t *testing.T) {
	const grace = 250 * time.Millisecond // responseGrace
	for name, tc := range map[string]struct {
		context, call, client time.Duration
		took                  time.Duration
		header                string // default timeout header of the first attempt
	}{
		"nothing":                         {0, 0, 0, 10 * time.Second, ""},
		"a deadline":                      {20 * time.Second, 0, 0, 20 * time.Second, "19.75s"},
		"a deadline in a day":             {24 * time.Hour, 0, 0, time.Minute + grace, "1m0s"},
		"a near deadline":                 {4 * time.Second, 0, 0, 4 * time.Second, "3.75s"},
		"a deadline within a second":      {time.Second, 0, 0, time.Second, ""},
		"a deadline and a call timeout":   {20 * time.Second, 2 * time.Second, 0, 2*time.Second + grace, ""},
		"a deadline and a client timeout": {20 * time.Second, 0, 5 * time.Second, 5 * time.Second, "4.75s"},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			headers := make(chan string, 100) // large enough for all attempts
			o := serveInMemory(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				headers <- r.Header.Get(wire.DefaultTimeout)
				<-r.Context().Done() // never respond
			}))
			o.Pinned, o.Timeout = true, tc.client

			ctx, cancel := t.Context(), context.CancelFunc(func() {})
			if tc.context != 0 {
				ctx, cancel = context.WithTimeout(ctx, tc.context)
			}
			defer cancel()

			began := time.Now()
			_, err := openClient(t, o).Bucket("b").Put(ctx, "k", []byte("v"), henge.WriteOptions{Timeout: tc.call})
			if took := time.Since(began); err == nil || took != tc.took {
				t.Errorf("timed out after %v, want %v: %v", took, tc.took, err)
			}
			if first := <-headers; first != tc.header {
				t.Errorf("default timeout header is %q, want %q", first, tc.header)
			}
		}))
	}
}
