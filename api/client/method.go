package client

import (
	"io"
	"net/http"

	"github.com/hengedb/henge/api/wire"
)

// maxDrainedBody exceeds a response with the status 405, which we read only so that its connection can be reused.
const maxDrainedBody = 4 << 10

// needsPost reports whether a proxy might resend the operation, and could do harm with that. A second copy of a key's
// write lacks Retry-Age, whereas that of an administrative call looks like the client's own retry, if it has any.
func (o *operation) needsPost() bool {
	isResent := o.method == http.MethodPut || o.method == http.MethodDelete
	return isResent && (o.writesKeys() || o.atMostOnce)
}

// send sends r through h, as a POST with wire.Method if necessary. Frames keep their method, because proxies can only
// tunnel them.
//
// After 405, it sends r itself. We do not remember that, because a proxy may pick another node for each request. The
// deadline stays the same, in case a copy of the POST has reached another node.
func (o *operation) send(h *http.Client, r *http.Request, progress *attemptProgress) (*http.Response, error) {
	if !o.needsPost() {
		return h.Do(r)
	}

	post := r.Clone(r.Context())
	post.Method = http.MethodPost
	post.Header[wire.Method] = []string{r.Method}
	response, err := h.Do(post)
	if err != nil || response.StatusCode != http.StatusMethodNotAllowed {
		return response, err
	}

	// The rejected request has stored nothing, so it must not count as a second copy of the write.
	progress.sends.Add(-1)
	_, _ = io.CopyN(io.Discard, response.Body, maxDrainedBody) // a failure only costs the connection
	_ = response.Body.Close()                                  // as above

	if r.GetBody != nil {
		r.Body, err = r.GetBody()
		if err != nil {
			return nil, err
		}
	}
	return h.Do(r)
}
