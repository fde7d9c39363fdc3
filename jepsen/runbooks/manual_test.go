package runbooks

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

const repositoryRoot = "../.."

// snippets locates the code that the tests run. Each is the first code block of its page that matches the pattern, or
// else the first such code span.
var snippets = map[string]struct{ page, pattern string }{
	"build":           {"deploy", `go build .*cmd/henge`},
	"create secret":   {"deploy", `secret new > /etc/henge/secret`},
	"bootstrap":       {"deploy", `^henge serve .*--expect 3`},
	"rescue":          {"deploy", `(?s)^henge serve .*--init`},
	"connect":         {"deploy", `export HENGE_URL=https://10\.`},
	"create token":    {"deploy", `token create shop`},
	"nginx":           {"deploy", `upstream henge`},
	"reload nginx":    {"security", `nginx -s reload`},
	"start new node":  {"membership", `^henge serve .*--data /var/lib/henge`},
	"stage add":       {"membership", `stage add n4`},
	"stage replace":   {"membership", `stage replace n2 n5 --expel`},
	"apply":           {"membership", `layout apply --wait`},
	"new secret":      {"security", `secret new >`},
	"add secret":      {"security", `^henge secret add`},
	"swap secrets":    {"security", `^henge secret promote`},
	"remove secret":   {"security", `^henge secret prune /etc`},
	"hold level":      {"upgrade", `set hold_level=\d`},
	"finalize":        {"upgrade", `^henge upgrade finalize`},
	"back up":         {"backup-s3", `^henge backup s3://backups/shop`},
	"verify backup":   {"backup", `^henge backup verify DIR$`},
	"restore cluster": {"backup", `^henge restore DIR --tokens`},
	"set up tools":    {"tools", `bucket create ci-files`},
	"tofu backend":    {"tools", `backend "http"`},
	"upload":          {"tools", `^curl .* -T report\.csv`},
	"nix copy":        {"tools", `nix copy`},
	"cache zone":      {"tools", `^proxy_cache_path`},
	"cache locations": {"tools", `location @cached`},
	"read at offset":  {"tools", `^rclone cat --offset 1000 --count 100 `},
}

var (
	codeBlock   = regexp.MustCompile("(?s)```(\\w*)\n(.*?)```")
	codeSpan    = regexp.MustCompile("`([^`\n]+)`")
	consoleLine = regexp.MustCompile(`(?m)^ *\$ ((?:.*\\\n)*.*)`)

	// substitutions moves the example addresses into the subnet of package tap, and fills in the placeholders.
	substitutions = strings.NewReplacer("10.0.0.", "10.99.0.", " DIR", " s3://backups/shop")
)

func readPage(t *testing.T, name string) string {
	dir := cmp.Or(os.Getenv("HENGE_MANUAL"), filepath.Join(repositoryRoot, "docs"))
	return string(must.Get(os.ReadFile(filepath.Join(dir, name+".md")))(t))
}

// extractCode returns a page's code blocks, followed by its code spans. The commands of a console transcript are
// returned one by one.
func extractCode(page string) (code []string) {
	for _, block := range codeBlock.FindAllStringSubmatch(page, -1) {
		if block[1] != "console" {
			code = append(code, strings.TrimSpace(block[2]))
			continue
		}
		for _, line := range consoleLine.FindAllStringSubmatch(block[2], -1) {
			code = append(code, line[1])
		}
	}

	for _, span := range codeSpan.FindAllStringSubmatch(codeBlock.ReplaceAllString(page, ""), -1) {
		code = append(code, span[1])
	}
	return code
}

// manual returns the named snippet.
func manual(t *testing.T, name string) string {
	t.Helper()
	snippet := snippets[name]
	pattern := regexp.MustCompile(snippet.pattern)
	for _, code := range extractCode(readPage(t, snippet.page)) {
		if pattern.MatchString(code) {
			return substitutions.Replace(code)
		}
	}

	t.Fatalf("%s.md has no command for the step %q; want code that matches %s", snippet.page, name, pattern)
	return ""
}

// An edit that removes a command from the manual is noticed without the privileges that running it needs.
func TestManual_HasAllCommands(t *testing.T) {
	for name := range snippets {
		t.Run(name, func(t *testing.T) { t.Log(manual(t, name)) })
	}
}

// Nix never uploads a path again, so its bucket must not expire the paths that later ones refer to.
func TestManual_NixBucketHasNoTTL(t *testing.T) {
	bucket := regexp.MustCompile(`/buckets/([^/]+)/`).FindStringSubmatch(manual(t, "nix copy"))[1]
	create := regexp.MustCompile(`bucket create ` + bucket + ` .*`).FindString(manual(t, "set up tools"))
	if create == "" || strings.Contains(create, "--ttl") {
		t.Errorf("the bucket %s is created by %q", bucket, create)
	}
}
