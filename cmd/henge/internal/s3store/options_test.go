package s3store

import (
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/cmd/henge/internal/backup"
	"github.com/hengedb/henge/internal/testutil/must"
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
		{"s3://", Options{Endpoint: endpoint, Environ: testEnviron()}, "invalid S3 location"},
		{"s3://me:" + testSecret + "@backups/shop", Options{Endpoint: endpoint, Environ: testEnviron()}, "invalid S3 location"},
		{"s3://backups/../shop", Options{Endpoint: endpoint, Environ: testEnviron()}, "invalid S3 location"},
		{"s3://backups//shop", Options{Endpoint: endpoint, Environ: testEnviron()}, "invalid S3 location"},
		{"s3://backups", Options{Endpoint: "", Environ: testEnviron()}, "--s3-endpoint"},
		{"s3://backups", Options{Endpoint: "127.0.0.1:9000", Environ: testEnviron()}, "--s3-endpoint"},
		{"s3://backups", Options{Endpoint: endpoint + "/backups", Environ: testEnviron()}, "--s3-endpoint"},
		{"s3://backups", Options{Endpoint: "http://me:" + testSecret + "@127.0.0.1", Environ: testEnviron()}, "--s3-endpoint"},
		{"s3://backups", Options{Endpoint: endpoint, Environ: testEnviron()[1:]}, "incomplete S3 credentials"},
		{"s3://backups", Options{Endpoint: endpoint, Environ: []string{"HOME=" + t.TempDir()}}, "no S3 credentials"},
		{"s3://backups", Options{Endpoint: endpoint, Environ: []string{"AWS_SHARED_CREDENTIALS_FILE=" + malformed}}, "no valid profile"},
		{"s3://backups", Options{Endpoint: endpoint, Environ: awsHome(t, "[default]\naws_secret_access_key="+testSecret, "")}, "needs both"},
		{"s3://backups", Options{Endpoint: endpoint, Environ: awsHome(t, "", "[default]\nrole_arn=backup")}, "uses role_arn"},
		{"s3://backups", Options{Endpoint: endpoint, Environ: testEnviron(), Encryption: "kms"}, "want AES256 or aws:kms"},
		{"s3://backups", Options{Endpoint: endpoint, Environ: testEnviron(), KMSKeyID: "key"}, "needs --s3-sse aws:kms"},
		{"s3://backups", Options{Endpoint: "https://127.0.0.1:9000", Environ: append(testEnviron(), "AWS_CA_BUNDLE="+malformed)}, "no PEM certificate"},
	} {
		_, err := New(c.location, c.options)
		if text := fmt.Sprint(err); !strings.Contains(text, c.want) || strings.Contains(text, testSecret) {
			t.Errorf("%+v: got %v, want the text without the secret", c, err)
		}
	}
}

// awsHome returns the environment of a user who has the given files of the AWS CLI.
func awsHome(t *testing.T, credentials, config string, environ ...string) []string {
	t.Helper()
	home := t.TempDir()
	must.Do(t, os.Mkdir(filepath.Join(home, ".aws"), 0o700))
	for name, text := range map[string]string{"credentials": credentials, "config": config} {
		if text != "" {
			must.Do(t, os.WriteFile(filepath.Join(home, ".aws", name), []byte(text), 0o600))
		}
	}
	return append(environ, "HOME="+home)
}

func TestCredentials_Sources(t *testing.T) {
	const secret = "Example#Secret;123"
	const keys = "aws_access_key_id = id\naws_secret_access_key = " + secret + "\n"
	const otherKeys = "aws_access_key_id = other\naws_secret_access_key = other\n"
	cases := map[string][]string{
		"comment characters": awsHome(t, "# comment\n[default]\n"+keys, ""),
		"upper case":         awsHome(t, "[default]\r\nAWS_ACCESS_KEY_ID=id\r\nAWS_SECRET_ACCESS_KEY="+secret+"\r\n", ""),
		"quotes and comment": awsHome(t, "[default]\naws_access_key_id = id # ours\naws_secret_access_key = \""+secret+"\"", ""),
		"trailing newline":   awsHome(t, "", "", "AWS_ACCESS_KEY_ID=id\n", "AWS_SECRET_ACCESS_KEY="+secret+"\r\n"),
		"config file":        awsHome(t, "", "[default]\ns3 =\n  addressing_style = path\n"+keys),
		"config profile":     awsHome(t, "[default]\n"+otherKeys, "[profile ops]\n"+keys, "AWS_PROFILE=ops"),
		"AWS_CONFIG_FILE":    awsHome(t, "[profile ops]\n"+keys, "", "AWS_PROFILE=ops", "AWS_CONFIG_FILE=~/.aws/credentials", "AWS_SHARED_CREDENTIALS_FILE=~/none"),
		"both files":         awsHome(t, "[default]\n"+keys, "[default]\n"+otherKeys),
	}
	if runtime.GOOS != "windows" {
		cases["process"] = awsHome(t, "", "[default]\n"+`credential_process = echo '{"Version": 1, "AccessKeyId": "id", "SecretAccessKey": "`+secret+`"}'`)
	}

	for name, environ := range cases {
		t.Run(name, func(t *testing.T) {
			got := must.Get(must.Get(Options{Environ: environ}.findCredentials())(t).GetWithContext(nil))(t)
			if got.AccessKeyID != "id" || got.SecretAccessKey != secret {
				t.Errorf("got %+v", got)
			}
		})
	}
}

func TestNew_PrivateCA(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	bundle := filepath.Join(t.TempDir(), "ca.pem")
	must.Do(t, os.WriteFile(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))

	stat := func(environ []string) error {
		environ = append(append(environ, "AWS_REGION=test"), testEnviron()...)
		_, _, err := must.Get(New("s3://backups", Options{Endpoint: server.URL, Environ: environ}))(t).Stat(t.Context(), "b/file")
		return err
	}
	if err := stat(awsHome(t, "", "")); !errors.Is(err, backup.ErrRejected) || !strings.Contains(err.Error(), "AWS_CA_BUNDLE") {
		t.Errorf("without the CA: got %v, want a rejection that names the variable", err)
	}
	for _, environ := range [][]string{awsHome(t, "", "", "AWS_CA_BUNDLE="+bundle), awsHome(t, "", "[default]\nca_bundle = "+bundle)} {
		if err := stat(environ); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%q: got %v, want the server's 404", environ, err)
		}
	}
}

// The host name decides the region and the use of IPv6. This test only parses names, and creates no client.
func TestOptions_Region(t *testing.T) {
	o := Options{Environ: []string{"AWS_REGION=us-east-2"}}
	for host, want := range map[string]string{
		"s3.eu-west-1.amazonaws.com":           "eu-west-1 false",
		"s3.dualstack.eu-west-1.amazonaws.com": "eu-west-1 true",
		"127.0.0.1:9000":                       "us-east-2 false",
	} {
		if got := fmt.Sprint(o.region(url.URL{Host: host}), " ", isDualStack(url.URL{Host: host})); got != want {
			t.Errorf("%s: got the region and dual stack %s, want %s", host, got, want)
		}
	}
}

// Requests go to the host of the chosen AWS region, also if the S3 library does not know it. Presigning computes the address
// of a request without sending one.
func TestNew_AddressesRegion(t *testing.T) {
	for _, c := range []struct{ endpoint, bucket, wantHost, wantRegion string }{
		{"s3.xx-north-9.amazonaws.com", "backups", "backups.s3.xx-north-9.amazonaws.com", "xx-north-9"},
		{"s3.dualstack.xx-north-9.amazonaws.com", "backups", "backups.s3.dualstack.xx-north-9.amazonaws.com", "xx-north-9"},
		{"s3.cn-south-9.amazonaws.com.cn", "backups", "backups.s3.cn-south-9.amazonaws.com.cn", "cn-south-9"},

		// These have never depended on the library's list, or are in it.
		{"s3.eu-west-1.amazonaws.com", "backups", "backups.s3.eu-west-1.amazonaws.com", "eu-west-1"},
		{"s3.eu-west-1.amazonaws.com:443", "backups", "backups.s3.eu-west-1.amazonaws.com", "eu-west-1"},
		{"s3.eu-west-1.amazonaws.com", "shop.backups", "s3.eu-west-1.amazonaws.com", "eu-west-1"},
		{"s3-eu-west-1.amazonaws.com", "backups", "backups.s3.eu-west-1.amazonaws.com", "eu-west-1"},
		{"s3-fips.us-west-2.amazonaws.com", "backups", "backups.s3-fips.us-west-2.amazonaws.com", "us-west-2"},
		{"s3.amazonaws.com", "backups", "backups.s3.us-east-2.amazonaws.com", "us-east-2"},
		{"s3.example.com", "backups", "s3.example.com", "us-east-2"},
	} {
		o := Options{Endpoint: "https://" + c.endpoint, Environ: append([]string{"AWS_REGION=us-east-2"}, testEnviron()...)}
		store := must.Get(New(Scheme+c.bucket, o))(t)
		address := must.Get(store.client.PresignedGetObject(t.Context(), c.bucket, "file", time.Minute, nil))(t)

		scope := address.Query().Get("X-Amz-Credential")
		if address.Host != c.wantHost || !strings.Contains(scope, "/"+c.wantRegion+"/") {
			t.Errorf("%s at %s: got the host %s and the scope %s, want %s in %s", c.bucket, c.endpoint, address.Host, scope, c.wantHost, c.wantRegion)
		}
	}
}

// Parts keep their size up to the last that S3 allows. A file that needs more is written again with larger ones.
func TestUpload_PartSizes(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if n, err := io.Copy(io.Discard, r.Body); n != smallPartBytes {
			t.Errorf("got a part of %d bytes and %v", n, err)
		}
	}))
	defer server.Close()
	store := must.Get(New("s3://backups", Options{Endpoint: server.URL, Environ: append(testEnviron(), "AWS_REGION=test")}))(t)

	u := &upload{store: store, ctx: t.Context(), name: "b/file", id: "id", partBytes: partBytesFor(0), started: maxParts - 1}
	if _, err := u.Write(make([]byte, 2*smallPartBytes+1)); !errors.Is(err, backup.ErrLargerThanExpected) {
		t.Errorf("got %v, want ErrLargerThanExpected", err)
	}
	must.Do(t, u.sender.Wait())
	if limit := int64(partBytesFor(maxParts*smallPartBytes)) * maxParts; limit != 625<<30 {
		t.Errorf("the largest file has %d GiB, but the manual and the error say 625", limit>>30)
	}
}
