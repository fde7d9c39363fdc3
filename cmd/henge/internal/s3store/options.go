package s3store

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"path/filepath"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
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
}

// getenv returns the first of the named variables that is not empty.
func (o Options) getenv(names ...string) string {
	for _, name := range names {
		for _, entry := range o.Environ {
			if value, ok := strings.CutPrefix(entry, name+"="); ok && value != "" {
				return value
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
	keys, err := o.findCredentials()
	if err != nil {
		return nil, err
	}

	isSecure := endpoint.Scheme == "https"
	transport, err := minio.DefaultTransport(isSecure)
	if err != nil {
		return nil, err
	}
	client, err := minio.NewCore(endpoint.Host, &minio.Options{
		Creds: keys, Secure: isSecure, Region: o.getenv("AWS_REGION", "AWS_DEFAULT_REGION"), Transport: boundedTransport{transport},
		MaxRetries: 1, // Store.retry also covers response bodies, and lasts longer
	})
	if err != nil {
		return nil, fmt.Errorf("invalid S3 endpoint: %w", err)
	}
	return &Store{client: client, bucket: bucket, prefix: prefix, leaseDuration: leaseDuration}, nil
}

func isOrigin(u *url.URL) bool {
	return u.String() == "https://"+u.Host || u.String() == "http://"+u.Host
}

// findCredentials takes the keys from the environment, or else from the shared credentials file.
func (o Options) findCredentials() (*credentials.Credentials, error) {
	id, secret := o.getenv("AWS_ACCESS_KEY_ID"), o.getenv("AWS_SECRET_ACCESS_KEY")
	if id != "" && secret != "" {
		return credentials.NewStaticV4(id, secret, o.getenv("AWS_SESSION_TOKEN")), nil
	}
	if id != "" || secret != "" {
		return nil, errors.New("incomplete S3 credentials: set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}

	// Without a home directory the path must not become relative, because a profile can name a program to run.
	home := cmp.Or(o.getenv("HOME", "USERPROFILE"), "/")
	path := cmp.Or(o.getenv("AWS_SHARED_CREDENTIALS_FILE"), filepath.Join(home, ".aws", "credentials"))
	profile := cmp.Or(o.getenv("AWS_PROFILE"), "default")
	keys := credentials.NewFileAWSCredentials(path, profile)
	value, err := keys.GetWithContext(nil)
	if err == nil && value.AccessKeyID != "" && value.SecretAccessKey != "" {
		return keys, nil
	}

	if !errors.As(err, new(*fs.PathError)) { // the parser's errors quote lines of the file
		err = fmt.Errorf("%s has no valid profile %q", path, profile)
	}
	return nil, fmt.Errorf("no S3 credentials: %w; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE and AWS_PROFILE", err)
}
