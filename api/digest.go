package api

import (
	"crypto/md5"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"fmt"
	"hash"
	"strings"

	"github.com/hengedb/henge/api/internal/inbound"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/replication/request"
)

var digestAlgorithms = map[string]func() hash.Hash{"sha-256": sha256.New, "sha-512": sha512.New, "md5": md5.New}

// checkDigests verifies a request body against Content-MD5, and against Content-Digest and Repr-Digest of RFC 9530. The
// latter two are equivalent, because a body has no content encoding or range.
func checkDigests(h *inbound.Header, body []byte) error {
	for _, name := range []string{"Content-Digest", "Repr-Digest"} {
		if values := h.Values(name); values != nil {
			if err := checkDigestList(strings.Join(values, ","), body); err != nil {
				return problem.Field(name, err)
			}
		}
	}
	if values := h.Values("Content-Md5"); values != nil {
		return problem.Field("Content-MD5", checkDigestList("md5="+strings.Join(values, ",md5="), body))
	}
	return nil
}

// checkDigestList verifies a list such as "sha-256=:BASE64:, md5=:BASE64:". It skips unknown algorithms, but rejects a
// list without a known one, whose sender would believe that the body was checked.
func checkDigestList(list string, body []byte) error {
	actual := make(map[string]string) // so that a repeated algorithm does not hash the body again
	for member := range strings.SplitSeq(list, ",") {
		member, _, _ = strings.Cut(member, ";")
		name, digest, _ := strings.Cut(member, "=")
		name = strings.ToLower(strings.TrimSpace(name))
		if digestAlgorithms[name] == nil {
			continue
		}

		if actual[name] == "" {
			sum := digestAlgorithms[name]()
			sum.Write(body)
			actual[name] = base64.StdEncoding.EncodeToString(sum.Sum(nil))
		}
		if strings.Trim(digest, ":= \t") != strings.TrimRight(actual[name], "=") {
			return fmt.Errorf("%w: digest mismatch: the %s of the %d bytes received is %s in base64", request.ErrBadValue, name, len(body), actual[name])
		}
	}

	if len(actual) == 0 {
		return fmt.Errorf("%w: no supported digest algorithm: use sha-256, sha-512 or md5", request.ErrBadValue)
	}
	return nil
}
