package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

// A command without connection flags reaches the node that the machine's configuration file describes.
func TestLocalNode_SuppliesDefaults(t *testing.T) {
	const secured = "data: /data\nsecret-file: /no/secret\n"
	for _, tc := range []struct{ config, args, url, secretFile string }{
		{config: "", url: defaultURL}, // no file
		{config: "data: /data\n", url: defaultURL},
		{config: "http: :8000\n", url: "http://127.0.0.1:8000"},
		{config: secured, url: defaultSecureURL, secretFile: "/no/secret"},
		{config: secured + "http: 0.0.0.0:8000\n", url: "https://127.0.0.1:8000", secretFile: "/no/secret"},
		{config: secured + "http: '[::1]:8000'\n", url: "https://[::1]:8000", secretFile: "/no/secret"},
		{config: secured, args: "--url http://other.invalid:7420", url: "http://other.invalid:7420"},
		{config: secured, args: "--token t", url: defaultURL},
		{config: secured, args: "--token-file t", url: defaultURL},
		{config: secured, args: "--ca ca.pem", url: defaultSecureURL},
		{config: secured, args: "--secret-file mine", url: defaultSecureURL, secretFile: "mine"},
		{config: "http: 7420\n"},
		{config: "not a mapping\n"},
	} {
		path := filepath.Join(t.TempDir(), "henge.yaml")
		if tc.config != "" {
			must.Do(t, os.WriteFile(path, []byte(tc.config), 0o600))
		}
		var f clusterFlags
		f.addFlags(&cobra.Command{})
		must.Do(t, f.cmd.Flags().Parse(strings.Fields(tc.args)))
		err := f.useLocalNode(path)
		if tc.url == "" {
			if exit.Of(err) != exit.Usage || !strings.Contains(err.Error(), path) {
				t.Errorf("%+v: %v, want an error that names the file", tc, err)
			}
		} else if urls := strings.Join(f.seedURLs(), " "); err != nil || urls != tc.url || f.tls.secretFile != tc.secretFile {
			t.Errorf("%+v: URLs %s, secret file %q, %v", tc, urls, f.tls.secretFile, err)
		}
	}
}
