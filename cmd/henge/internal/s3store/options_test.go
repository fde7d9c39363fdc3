package s3store

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/must"
)

// New sends no request, so these tests need no server.
func TestNew_Rejections(t *testing.T) {
	const endpoint = "http://127.0.0.1:9000"
	malformed := filepath.Join(t.TempDir(), "credentials")
	must.Do(t, os.WriteFile(malformed, []byte("[default]\n"+testSecret+"\n"), 0o600))

	for _, c := range []struct {
		location string
		options  Options
		want     string
	}{
		{"s3://", Options{endpoint, testEnviron()}, "invalid S3 location"},
		{"s3://me:" + testSecret + "@backups/shop", Options{endpoint, testEnviron()}, "invalid S3 location"},
		{"s3://backups/../shop", Options{endpoint, testEnviron()}, "invalid S3 location"},
		{"s3://backups//shop", Options{endpoint, testEnviron()}, "invalid S3 location"},
		{"s3://backups", Options{"", testEnviron()}, "--s3-endpoint"},
		{"s3://backups", Options{"127.0.0.1:9000", testEnviron()}, "--s3-endpoint"},
		{"s3://backups", Options{endpoint + "/backups", testEnviron()}, "--s3-endpoint"},
		{"s3://backups", Options{"http://me:" + testSecret + "@127.0.0.1", testEnviron()}, "--s3-endpoint"},
		{"s3://backups", Options{endpoint, testEnviron()[1:]}, "incomplete S3 credentials"},
		{"s3://backups", Options{endpoint, []string{"HOME=" + t.TempDir()}}, "no S3 credentials"},
		{"s3://backups", Options{endpoint, []string{"AWS_SHARED_CREDENTIALS_FILE=" + malformed}}, "no valid profile"},
	} {
		_, err := New(c.location, c.options)
		if text := fmt.Sprint(err); !strings.Contains(text, c.want) || strings.Contains(text, testSecret) {
			t.Errorf("%+v: got %v, want the text without the secret", c, err)
		}
	}
}

func TestPartBytes_Limits(t *testing.T) {
	var total int64
	for n := range maxParts {
		size := int64(partBytes(n))
		if size < 5<<20 || size > 5<<30 {
			t.Fatalf("part %d has %d bytes, which S3 rejects", n+1, size)
		}
		total += size
	}
	if total>>30 != 484 {
		t.Errorf("the largest file has %d GiB, but the manual and the error say 484", total>>30)
	}
}
