package client

import (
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
	return h.Do(r)
}
