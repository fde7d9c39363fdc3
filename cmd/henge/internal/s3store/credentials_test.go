//go:build unix

package s3store

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

// mockProcess returns the options for a profile whose credential_process runs the script. Its quoted path has a space.
// runs returns how often it has run.
func mockProcess(t *testing.T, script string) (o Options, runs func() int) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "my keys")
	must.Do(t, os.WriteFile(path, []byte("#!/bin/sh\necho >>\"$0.runs\"\n"+script+"\n"), 0o700))

	o.Environ = awsHome(t, "", "[default]\ncredential_process = \""+path+"\"\n")
	return o, func() int { return len(must.Get(os.ReadFile(path + ".runs"))(t)) }
}

func printKeys(expiration string) string {
	return `echo '{"Version": 1, "AccessKeyId": "id", "SecretAccessKey": "` + testSecret + `", "SessionToken": "token"` + expiration + `}'`
}

// The process runs again only when its keys are about to expire.
func TestCredentialProcess_Expiration(t *testing.T) {
	expiresIn := func(d time.Duration, layout string) string {
		return `, "Expiration": "` + time.Now().Add(d).UTC().Format(layout) + `"`
	}
	for name, tc := range map[string]struct {
		expiration string
		wantRuns   int
	}{
		"long-term keys":         {"", 1},
		"null":                   {`, "Expiration": null`, 1},
		"RFC 3339":               {expiresIn(time.Hour, time.RFC3339), 1},
		"offset without a colon": {expiresIn(time.Hour, "2006-01-02T15:04:05-0700"), 1},
		"about to expire":        {expiresIn(time.Second, "2006-01-02T15:04:05-0700"), 2},
	} {
		t.Run(name, func(t *testing.T) {
			o, runs := mockProcess(t, printKeys(tc.expiration))
			keys := must.Get(must.Get(o.findCredentials())(t).GetWithContext(nil))(t)
			if keys.AccessKeyID != "id" || keys.SecretAccessKey != testSecret || keys.SessionToken != "token" {
				t.Errorf("got %+v", keys)
			}
			if got := runs(); got != tc.wantRuns {
				t.Errorf("the process ran %d times for two requests, want %d", got, tc.wantRuns)
			}
		})
	}
}

// An error names the cause, and neither shows the keys nor advises setting others.
func TestCredentialProcess_Errors(t *testing.T) {
	for script, want := range map[string]string{
		printKeys("") + "; echo 'the SSO session has expired' >&2; exit 255": `exit status 255: "the SSO session has expired"`,
		printKeys(`, "Expiration": "tomorrow"`):                              "its Expiration is not a time",
		"echo " + testSecret:                                                 "did not print JSON",
	} {
		o, _ := mockProcess(t, script)
		_, err := o.findCredentials()
		if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, testSecret) || strings.Contains(text, "AWS_ACCESS_KEY_ID") {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// The keys of a profile that is its own source_profile must not be used in place of its role.
func TestCredentials_RoleBeforeKeys(t *testing.T) {
	const keys = "aws_access_key_id = id\naws_secret_access_key = " + testSecret + "\n"
	const role = "role_arn = backup\nsource_profile = default\n"
	for name, environ := range map[string][]string{
		"one file":  awsHome(t, "[default]\n"+keys+role, ""),
		"two files": awsHome(t, "[default]\n"+keys, "[default]\n"+role),
	} {
		if _, err := (Options{Environ: environ}).findCredentials(); !strings.Contains(fmt.Sprint(err), "uses role_arn") {
			t.Errorf("%s: got %v, want an error that names the role", name, err)
		}
	}
}
