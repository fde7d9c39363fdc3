//go:build long

package released

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// storeDir is the data directory on each node's disk.
const storeDir = "/henge"

// snapshot is the disks of a cluster that a release wrote, and what that release served from them.
type snapshot struct {
	disks     map[string]*vfs.MemFS // by node name
	WrittenAt int64                 `json:"written_at"` // Unix seconds
	Secret    string                `json:"secret"`
	Hints     map[string]int64      `json:"hints"` // pending hints of each node that was up
	Settings  map[string]any        `json:"settings"`
	Buckets   []map[string]any      `json:"buckets"`
	Tokens    []map[string]any      `json:"tokens"`
	Feeds     []feedPosition        `json:"feeds"`
	Keys      []expectedKey         `json:"keys"`
	Locks     []freeLock            `json:"locks"`
	Queries   []expectedQuery       `json:"queries"`

	// Retries has keys of the default bucket whose put was retried after they had forgotten its first attempt, and the
	// context of that attempt.
	Retries map[string]henge.Context `json:"retries"`
}

// expectedQuery is a query by a secondary index, its result, and the cursor of its third key.
type expectedQuery struct {
	Bucket string            `json:"bucket"`
	Params map[string]string `json:"query"`
	Keys   []string          `json:"keys"`
	Cursor string            `json:"cursor"`
}

// freeLock is a lock that was released or has expired, and its last fencing token.
type freeLock struct {
	Bucket string `json:"bucket"`
	Name   string `json:"name"`
	Token  int64  `json:"token"`
}

// feedPosition is the cursor of a change feed consumer, and the keys that changed after it.
type feedPosition struct {
	Bucket string   `json:"bucket"`
	Cursor string   `json:"cursor"`
	Keys   []string `json:"keys"`
}

// expectedKey is the result of a get. A key without siblings was deleted or had expired.
type expectedKey struct {
	Bucket   string            `json:"bucket"`
	Key      []byte            `json:"key"`
	ETag     string            `json:"etag"`
	Siblings []expectedSibling `json:"siblings"`
}

type expectedSibling struct {
	ID          string            `json:"id"`
	ContentType string            `json:"type"`
	Expires     time.Time         `json:"expires"`
	Meta        map[string]string `json:"meta"`
	Value       []byte            `json:"value"`
	SHA256      string            `json:"sha256"` // replaces Value if that is long
}

func loadSnapshot(t *testing.T, version string) *snapshot {
	t.Helper()
	s := &snapshot{disks: make(map[string]*vfs.MemFS)}
	must.Do(t, json.NewDecoder(openGzip(t, version+".json.gz")).Decode(s))
	for archive := tar.NewReader(openGzip(t, version+".tar.gz")); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return s
		}
		must.Do(t, err)
		must.Do(t, s.extract(header, archive))
	}
}

func openGzip(t *testing.T, name string) io.Reader {
	t.Helper()
	compressed := must.Get(os.ReadFile(path.Join("testdata", name)))(t)
	return must.Get(gzip.NewReader(bytes.NewReader(compressed)))(t)
}

// extract writes an archive entry to the disk of the node that its first path element names.
func (s *snapshot) extract(header *tar.Header, content io.Reader) error {
	node, relative, _ := strings.Cut(strings.TrimSuffix(header.Name, "/"), "/")
	if s.disks[node] == nil {
		s.disks[node] = vfs.NewCrashableMem()
	}
	disk, name := s.disks[node], path.Join(storeDir, relative)
	if header.Typeflag == tar.TypeDir {
		return disk.MkdirAll(name, 0o700)
	}
	file, err := disk.Create(name, "released")
	if err != nil {
		return err
	}
	_, err = io.Copy(file, content)
	return errors.Join(err, file.Sync(), file.Close())
}

// verify returns an error if the result of a get differs from the release's.
func (k *expectedKey) verify(got henge.Value, err error) error {
	notFound := errors.Is(err, henge.ErrNotFound) || errors.Is(err, henge.ErrNoBucket)
	switch {
	case notFound && len(k.Siblings) == 0:
		return nil
	case err != nil:
		return err
	case len(got.Siblings) != len(k.Siblings):
		return fmt.Errorf("got %d siblings, want %d", len(got.Siblings), len(k.Siblings))
	case got.ETag != k.ETag:
		return fmt.Errorf("got ETag %s, want %s", got.ETag, k.ETag)
	}
	for _, want := range k.Siblings {
		if !slices.ContainsFunc(got.Siblings, want.matches) {
			return fmt.Errorf("sibling is missing or has changed: %+v", want)
		}
	}
	return nil
}

func (s *expectedSibling) matches(got henge.Sibling) bool {
	sameData := bytes.Equal(s.Value, got.Data)
	if s.SHA256 != "" {
		sum := sha256.Sum256(got.Data)
		sameData = hex.EncodeToString(sum[:]) == s.SHA256
	}
	// The snapshot was recorded over HTTP, which supplies the default content type.
	contentType := cmp.Or(got.ContentType, "application/octet-stream")
	return sameData && s.ID == got.ID && s.ContentType == contentType && s.Expires.Equal(got.Expires) && maps.Equal(s.Meta, got.Meta)
}

func (s *snapshot) liveKeys(bucket string) (keys []string) {
	for _, k := range s.Keys {
		if k.Bucket == bucket && len(k.Siblings) > 0 {
			keys = append(keys, string(k.Key))
		}
	}
	for _, lock := range s.Locks {
		if lock.Bucket == bucket {
			keys = append(keys, lock.Name)
		}
	}
	return keys
}
