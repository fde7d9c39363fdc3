package docs

import (
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

var cartsManifests = []string{"statefulset.yaml", "deployment.yaml"}

func readCartsFile(t *testing.T, name string) string {
	t.Helper()
	return string(must.Get(os.ReadFile("examples/carts/" + name))(t))
}

// The page's Go code is quoted from the example's service, and its YAML from both manifests.
func TestEmbeddedService_QuotesExample(t *testing.T) {
	page := string(must.Get(os.ReadFile("embedded-service.md"))(t))
	indentation := regexp.MustCompile(`(?m)^[ \t]+`)

	for language, files := range map[string][]string{"go": {"service.go"}, "yaml": cartsManifests} {
		blocks := regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(page, -1)
		if len(blocks) == 0 {
			t.Errorf("the page has no %s excerpt", language)
		}

		for _, name := range files {
			source := indentation.ReplaceAllString(readCartsFile(t, name), "")
			for _, block := range blocks {
				if !strings.Contains(source, indentation.ReplaceAllString(block[1], "")) {
					t.Errorf("%s lacks this excerpt:\n%s", name, block[1])
				}
			}
		}
	}
}

// A pod that has waited as long as it may still has the 30 seconds that the rest of its shutdown needs.
func TestEmbeddedService_GracePeriodCoversWait(t *testing.T) {
	pattern := regexp.MustCompile(`(?s)terminationGracePeriodSeconds: (\d+).*- -wait-on-shutdown=(\w+)`)
	for _, name := range cartsManifests {
		match := pattern.FindStringSubmatch(readCartsFile(t, name))
		if match == nil {
			t.Fatalf("%s lacks a grace period or -wait-on-shutdown", name)
		}

		grace := time.Duration(must.Get(strconv.Atoi(match[1]))(t)) * time.Second
		if wait := must.Get(time.ParseDuration(match[2]))(t); grace < wait+30*time.Second {
			t.Errorf("%s: a grace period of %v is too short for a wait of %v", name, grace, wait)
		}
	}
}

// No manifest keeps a node's data on its machine's own disk, from which the kubelet evicts pods at 10% of free space, or
// sets a limit that makes the kubelet evict a pod that grows.
func TestManifests_DataHasOwnVolume(t *testing.T) {
	comments := regexp.MustCompile(`#.*`)
	evicting := regexp.MustCompile(`emptyDir|hostPath|ephemeral-storage`)
	for _, path := range []string{"examples/carts/statefulset.yaml", "examples/carts/deployment.yaml", "deploy/kubernetes.yaml"} {
		manifest := comments.ReplaceAllString(string(must.Get(os.ReadFile(path))(t)), "")
		if field := evicting.FindString(manifest); field != "" {
			t.Errorf("%s uses %s", path, field)
		}
		if !strings.Contains(manifest, "volumeClaimTemplate") {
			t.Errorf("%s claims no volume", path)
		}
	}
}
