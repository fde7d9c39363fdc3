package client_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
)

var errUntrusted = &tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}}

// openBucketWithOutage returns a bucket on three nodes. From one second to one minute after the call, all connections
// fail: those to the given number of nodes at their certificate, and the others because they are refused.
func openBucketWithOutage(t *testing.T, untrusted int) *client.Bucket {
	t.Helper()
	node := openNode(t)
	must.Get(node.CreateBucket(t.Context(), "b", henge.BucketChange{Changes: new(true)}))(t)
	o := serveInMemory(t, node.Handler(), node.Handler(), node.Handler())
	o.Pinned = true

	transport, ok := o.HTTP.Transport.(*http.Transport)
	if !ok {
		t.Fatalf("the transport is a %T", o.HTTP.Transport)
	}
	var isOver atomic.Bool
	outage, beginOutage := context.WithCancel(t.Context())
	time.AfterFunc(time.Second, beginOutage)
	time.AfterFunc(time.Minute, func() { isOver.Store(true) })

	dial := transport.DialContext
	transport.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		switch {
		case isOver.Load():
			return dial(ctx, network, addr)
		case outage.Err() != nil && int(addr[1]-'0') < untrusted:
			return nil, &net.OpError{Op: "dial", Err: errUntrusted}
		case outage.Err() != nil:
			return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
		}

		conn, err := dial(ctx, network, addr)
		if err == nil {
			context.AfterFunc(outage, func() { _ = conn.Close() }) // closing a pipe cannot fail
		}
		return conn, err
	}
	return openClient(t, o).Bucket("b")
}

// A feed ends once it cannot verify the cluster's certificates, even if a node is down. It outlasts an outage in which only
// a minority of the addresses has a wrong certificate.
func TestChanges_UnverifiableCertificate(t *testing.T) {
	for untrusted, want := range []error{context.DeadlineExceeded, context.DeadlineExceeded, errUntrusted, errUntrusted} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()

			var last error
			for _, err := range openBucketWithOutage(t, untrusted).Changes(ctx, client.ChangeOptions{}) {
				last = err
			}
			if !errors.Is(last, want) {
				t.Errorf("with %d unverifiable certificates, the feed ended with %v, want %v", untrusted, last, want)
			}
		})
	}
}

// A cache reports unverifiable certificates, and resumes once they have been replaced.
func TestNear_UnverifiableCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near := openBucketWithOutage(t, 3).Near(client.NearOptions{})
		defer near.Close()

		time.Sleep(30 * time.Second)
		if err := near.Err(); !errors.Is(err, errUntrusted) {
			t.Errorf("during the outage, the cache reports %v, want %v", err, errUntrusted)
		}

		time.Sleep(time.Minute)
		must.Do(t, near.Err())
	})
}
