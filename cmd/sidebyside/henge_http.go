package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
)

// maxPlainConnections limits the connections to each node, so that an open loop does not run out of file descriptors. It
// is the node's own limit, so the client delays only connections that the node would not accept.
const maxPlainConnections = 4096

// httpClient sends plain HTTP requests to Henge's nodes in turn. It neither routes by key nor reacts to overload.
type httpClient struct {
	http    *http.Client
	addrs   []string
	counter atomic.Uint64
}

func newHTTPClient(s nodeConfig) *httpClient {
	transport := &http.Transport{MaxConnsPerHost: maxPlainConnections, MaxIdleConnsPerHost: maxPlainConnections}
	return &httpClient{addrs: s.addrs(clientPort), http: &http.Client{Transport: transport, Timeout: opTimeout}}
}

const keysPath = "/v1/buckets/" + bucketName + "/keys/"

func (w *httpClient) Get(ctx context.Context, key string) error {
	return w.send(ctx, http.MethodGet, keysPath+key+"?siblings=latest", nil)
}

func (w *httpClient) Put(ctx context.Context, key string, value []byte) error {
	return w.send(ctx, http.MethodPut, keysPath+key, value)
}

// send sends a request to the next node. Any status other than 2xx is an error.
func (w *httpClient) send(ctx context.Context, method, path string, body []byte) error {
	at := "http://" + w.addrs[w.counter.Add(1)%uint64(len(w.addrs))] + path
	r, err := http.NewRequestWithContext(ctx, method, at, bytes.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := w.http.Do(r)
	if err != nil {
		return err
	}
	got, err := io.ReadAll(resp.Body)
	if err := errors.Join(err, resp.Body.Close()); err != nil {
		return err
	}
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("%s: %s", resp.Status, got)
	}
	return nil
}

// Close closes the idle connections.
func (w *httpClient) Close() error {
	w.http.CloseIdleConnections()
	return nil
}
