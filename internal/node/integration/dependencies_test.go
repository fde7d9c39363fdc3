package integration

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// The library and the client link only the modules that they need, and none that only the commands or tests use. The
// henge command has its own list.
func TestDependencies_LinkedModules(t *testing.T) {
	for _, tc := range []struct {
		program string
		modules []string
	}{
		{".", []string{
			"github.com/cespare/xxhash/v2", "github.com/cockroachdb/pebble/v2", "github.com/google/pprof",
			"github.com/hashicorp/go-msgpack/v2", "github.com/hashicorp/memberlist",
			"github.com/klauspost/compress", // through Pebble
			"github.com/prometheus/client_golang", "github.com/prometheus/common",
			"github.com/prometheus/procfs", "github.com/yuin/gopher-lua", "golang.org/x/net", "golang.org/x/sync", "golang.org/x/sys",
			"golang.org/x/text", "google.golang.org/protobuf",
		}},
		{"./api/client", []string{"github.com/cespare/xxhash/v2"}},
		{"./cmd/henge", []string{
			"github.com/HdrHistogram/hdrhistogram-go", "github.com/cespare/xxhash/v2", "github.com/cockroachdb/pebble/v2",
			"github.com/coreos/go-systemd/v22", "github.com/google/pprof",
			"github.com/hashicorp/go-msgpack/v2", "github.com/hashicorp/memberlist", "github.com/klauspost/compress", "github.com/minio/minio-go/v7",
			"github.com/prometheus/client_golang", "github.com/prometheus/common", "github.com/prometheus/procfs", "github.com/spf13/cobra", "github.com/spf13/pflag",
			"github.com/yuin/gopher-lua", "go.yaml.in/yaml/v4", "golang.org/x/net", "golang.org/x/sync", "golang.org/x/sys",
			"golang.org/x/term", "golang.org/x/text", "google.golang.org/protobuf", "gopkg.in/ini.v1",
		}},
	} {
		const direct = `{{with .Module}}{{if not (or .Main .Indirect)}}{{.Path}}{{end}}{{end}}`
		list := exec.CommandContext(t.Context(), "go", "list", "-deps", "-f", direct, tc.program)
		list.Dir = "../../.."
		list.Env = append(os.Environ(), "GOOS=linux", "GOARCH=amd64") // other systems link fewer modules
		out, err := list.Output()
		if err != nil {
			t.Fatal(err)
		}
		linked := strings.Fields(string(out))
		slices.Sort(linked)
		if linked = slices.Compact(linked); !slices.Equal(linked, tc.modules) {
			t.Errorf("%s links these direct dependencies:\n%v\nwant\n%v", tc.program, linked, tc.modules)
		}
	}
}

// No importable package links one that registers handlers on http.DefaultServeMux, which the host program may serve.
// The exception is expvar, which Pebble imports through the Prometheus client.
func TestDependencies_DefaultServeMux(t *testing.T) {
	list := exec.CommandContext(t.Context(), "go", "list", "-deps", ".", "./api/...", "./replication/...", "./ring/...", "./storage/...")
	list.Dir = "../../.."
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}

	linked := strings.Fields(string(out))
	for _, unwanted := range []string{"net/http/pprof", "golang.org/x/net/trace"} {
		if slices.Contains(linked, unwanted) {
			t.Errorf("the library links %s", unwanted)
		}
	}
}
