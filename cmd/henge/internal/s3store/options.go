package s3store

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// Scheme begins the location of a Store.
const Scheme = "s3://"

// Options configure New.
type Options struct {
	// Endpoint is the URL of the server, and overrides AWS_ENDPOINT_URL_S3 and AWS_ENDPOINT_URL. There is no default, so
	// that an unset variable cannot send a backup to another provider.
	Endpoint string
	Environ  []string // the source of the AWS_ variables and the home directory

	Encryption string // server-side encryption of new objects: "AES256", "aws:kms", or empty for the bucket's default
	KMSKeyID   string // the key for "aws:kms", or empty for the server's default

	Warn func(string) // may be nil
}

// getenv returns the first of the named variables that is not empty. It trims white space, because a variable that
// was filled from a file often ends with a newline.
func (o Options) getenv(names ...string) string {
	for _, name := range names {
		for _, entry := range o.Environ {
			if value, ok := strings.CutPrefix(strings.TrimSpace(entry), name+"="); ok && value != "" {
				return strings.TrimSpace(value)
			}
		}
	}
	return ""
}

// New returns the Store at s3://BUCKET/PREFIX. It does not contact the server. Its errors do not quote a malformed URL,
// which may contain a password.
func New(location string, o Options) (*Store, error) {
	bucket, prefix, _ := strings.Cut(strings.TrimRight(strings.TrimPrefix(location, Scheme), "/")+"/", "/")
	if s3utils.CheckValidBucketName(bucket) != nil || strings.ContainsAny(bucket, ":") || !fs.ValidPath(prefix+"file") {
		return nil, errors.New("invalid S3 location: want s3://BUCKET/PREFIX, without a host, credentials, or empty, . or .. elements")
	}

	endpoint, err := url.Parse(strings.TrimRight(cmp.Or(o.Endpoint, o.getenv("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL")), "/"))
	if err != nil || !isOrigin(endpoint) {
		return nil, errors.New("missing or invalid S3 endpoint: set --s3-endpoint or AWS_ENDPOINT_URL to a URL without a path, such as https://s3.eu-west-1.amazonaws.com")
	}
	encryption, err := o.encryptionHeaders()
	if err != nil {
		return nil, err
	}
	keys, err := o.findCredentials()
	if err != nil {
		return nil, err
	}

	isSecure := endpoint.Scheme == "https"
	transport, err := minio.DefaultTransport(isSecure)
	if err == nil && isSecure {
		err = o.trustCABundle(transport.TLSClientConfig)
	}
	if err != nil {
		return nil, err
	}
	client, err := minio.NewCore(endpoint.Host, &minio.Options{
		Creds: keys, Secure: isSecure, Region: o.region(*endpoint), Transport: boundedTransport{transport},
		MaxRetries: 1, // Store.retry also covers response bodies, and lasts longer
	})
	if err != nil {
		return nil, fmt.Errorf("invalid S3 endpoint: %w", err)
	}
	client.SetS3EnableDualstack(isDualStack(*endpoint))

	// The client replaces an AWS host by an entry of its own list, or by that of us-east-1 if the list lacks the region.
	// This setting only makes it keep a given host, but the client rejects it for a bucket with a dot in its name.
	if isRegionalHost(*endpoint) && !strings.Contains(bucket, ".") {
		client.SetS3TransferAccelerate(endpoint.Host)
	}

	if o.Warn == nil {
		o.Warn = func(string) {}
	}
	return &Store{client: client, bucket: bucket, prefix: prefix, encryption: encryption, warn: o.Warn, leaseDuration: leaseDuration}, nil
}

func isOrigin(u *url.URL) bool {
	return u.String() == "https://"+u.Host || u.String() == "http://"+u.Host
}

// region prefers the region in an AWS host name to AWS_REGION, because the client replaces the host with that of its region.
func (o Options) region(endpoint url.URL) string {
	return cmp.Or(s3utils.GetRegionFromURL(endpoint), o.getenv("AWS_REGION", "AWS_DEFAULT_REGION"))
}

// isRegionalHost reports whether the user chose the ordinary host of an AWS region, such as s3.eu-west-1.amazonaws.com.
func isRegionalHost(endpoint url.URL) bool {
	return strings.HasPrefix(endpoint.Host, "s3.") && s3utils.GetRegionFromURL(endpoint) != ""
}

// isDualStack reports whether the user chose an AWS host with IPv6, to which the client would otherwise always switch.
func isDualStack(endpoint url.URL) bool { return strings.Contains(endpoint.Host, ".dualstack.") }

// trustCABundle adds the certificates of AWS_CA_BUNDLE, or of the profile's ca_bundle, to the roots of config.
func (o Options) trustCABundle(config *tls.Config) error {
	profile := o.profile()
	settings, _ := profile.read(profile.configFile) // optional; if the server needs its CA, the error of the first request says so
	path := cmp.Or(o.getenv("AWS_CA_BUNDLE"), settings["ca_bundle"])
	if path == "" {
		return nil
	}

	bundle, err := os.ReadFile(o.expandHome(path))
	if err == nil && config.RootCAs == nil {
		config.RootCAs, err = x509.SystemCertPool()
	}
	if err == nil && !config.RootCAs.AppendCertsFromPEM(bundle) {
		err = fmt.Errorf("%s contains no PEM certificate", path)
	}
	if err != nil {
		return fmt.Errorf("load AWS_CA_BUNDLE or ca_bundle: %w", err)
	}
	return nil
}

// encryptionHeaders returns the headers that request server-side encryption.
func (o Options) encryptionHeaders() (http.Header, error) {
	header := http.Header{}
	switch o.Encryption {
	case "":
	case "AES256", "aws:kms":
		header.Set(encrypt.SseGenericHeader, o.Encryption)
	default:
		return nil, fmt.Errorf("invalid --s3-sse %q: want AES256 or aws:kms", o.Encryption)
	}

	if o.KMSKeyID != "" {
		if o.Encryption != "aws:kms" {
			return nil, errors.New("--s3-sse-kms-key-id needs --s3-sse aws:kms")
		}
		header.Set(encrypt.SseKmsKeyID, o.KMSKeyID)
	}
	return header, nil
}
