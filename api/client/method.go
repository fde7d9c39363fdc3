package client

import (
	"fmt"
	"net/http"

	"github.com/hengedb/henge/api/wire"
)

// needsPost reports whether a proxy might resend the operation, and could do harm with that. A second copy of a key's
// write lacks Retry-Age, whereas that of an administrative call looks like the client's own retry, if it has any.
func (o *operation) needsPost() bool {
	isResent := o.method == http.MethodPut || o.method == http.MethodDelete
	return isResent && (o.writesKeys() || o.atMostOnce)
}

// send sends r through h, as a POST with wire.Method if necessary. Frames keep their method, because proxies can only
// tunnel them.
func (o *operation) send(h *http.Client, r *http.Request) (*http.Response, error) {
	if o.needsPost() {
		r.Header[wire.Method] = []string{r.Method}
		r.Method = http.MethodPost
	}

	response, err := h.Do(r)
	if err != nil {
		return nil, err
	}

	// A transport that wraps an http.Client of its own, as for retries, follows redirects without our CheckRedirect.
	if final := response.Request; final != nil && final.Method != r.Method {
		_ = response.Body.Close() // the response is that of another request
		return nil, fmt.Errorf("the transport of Options.HTTP has followed a redirect that turned a %s into a %s; use the final URL", r.Method, final.Method)
	}
	return response, nil
}
