package api_test

import (
	"net/http"
	"strings"
	"testing"
)

// A body that does not match its digest is rejected, whether it is a value or JSON, and nothing is stored.
func TestDigest_Verified(t *testing.T) {
	// The digests of "{}", from openssl.
	const (
		md5    = "mZFLkyvTelC5g8XnyQrpOw=="
		sha256 = "sha-256=:RBNvo1WzZ4oRRq0W9+hknpT7T8If536DEMBg9hyq/4o=:"
		sha512 = "sha-512=:J8dGcK23UHX60FjVzq97IMTneGyDuuijL2Jvl4KvNMmjPCBG72D9Knh403jin+yFGAa72aZ4ePOp8c2kgwdj/Q==:"
	)
	handler := openNode(t).Handler()
	for _, header := range [][]string{
		{"Content-MD5", md5}, {"Content-Digest", sha256}, {"Repr-Digest", sha512}, {"Content-Digest", "crc32c=:AAAAAA==:, " + sha256 + ";x=1"},
	} {
		if r := doRequest(t, handler, newRequest("PUT", key, "{}", header...)); r.StatusCode != http.StatusCreated && r.StatusCode != http.StatusNoContent {
			t.Errorf("%s: a matching body got the status %d", header, r.StatusCode)
		}
		for _, r := range []*http.Request{
			newRequest("PUT", key, "{ }", header...), newRequest("PUT", key, "", header...), newRequest("PUT", "/v1/buckets/other", "{ }", header...),
		} {
			if p := decodeProblem(t, requireStatus(t, doRequest(t, handler, r), http.StatusBadRequest)); !strings.Contains(p.Detail, "digest mismatch") {
				t.Errorf("%s: got the problem %+v", header, p)
			}
		}
	}

	for _, list := range []string{"crc32c=:AAAAAA==:", "sha-256", sha256 + ", md5=:AAAA:"} {
		requireStatus(t, doRequest(t, handler, newRequest("PUT", key, "{}", "Content-Digest", list)), http.StatusBadRequest)
	}
	if got := doRequest(t, handler, newRequest("GET", key, "")).body; got != "{}" {
		t.Errorf("the key has the value %q", got)
	}
}
