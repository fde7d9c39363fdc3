package s3store

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/go-ini/ini"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// findCredentials takes the keys from the environment, or else from the files of the AWS CLI. It never contacts an
// instance metadata service.
func (o Options) findCredentials() (*credentials.Credentials, error) {
	id, secret := o.getenv("AWS_ACCESS_KEY_ID"), o.getenv("AWS_SECRET_ACCESS_KEY")
	if id != "" && secret != "" {
		return credentials.NewStaticV4(id, secret, o.getenv("AWS_SESSION_TOKEN")), nil
	}
	if id != "" || secret != "" {
		return nil, errors.New("incomplete S3 credentials: set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}

	keys := credentials.New(o.profile())
	if _, err := keys.GetWithContext(nil); err != nil {
		return nil, fmt.Errorf("no S3 credentials: %w; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE and AWS_PROFILE", err)
	}
	return keys, nil
}

// profile is a credentials.Provider that reads the files of the AWS CLI. Unless a credential_process reports an expiry,
// it reads them for every request, so that a running backup uses renewed keys.
type profile struct {
	credentials.Expiry
	name                        string
	credentialsFile, configFile string
}

func (o Options) profile() *profile {
	return &profile{
		name:            cmp.Or(o.getenv("AWS_PROFILE"), "default"),
		credentialsFile: o.expandHome(cmp.Or(o.getenv("AWS_SHARED_CREDENTIALS_FILE"), "~/.aws/credentials")),
		configFile:      o.expandHome(cmp.Or(o.getenv("AWS_CONFIG_FILE"), "~/.aws/config")),
	}
}

func (o Options) expandHome(path string) string {
	if rest, ok := strings.CutPrefix(path, "~/"); ok {
		// Without a home directory the path must not become relative, because a profile can name a program to run.
		return filepath.Join(cmp.Or(o.getenv("HOME", "USERPROFILE"), "/"), rest)
	}
	return path
}

// read returns the profile's settings in one file, with lower-case names. A missing file has none.
func (p *profile) read(path string) (map[string]string, error) {
	// A # or ; inside a word is part of the value, because secrets contain them.
	file, err := ini.LoadSources(ini.LoadOptions{
		Loose: true, InsensitiveKeys: true, SpaceBeforeInlineComment: true, IgnoreContinuation: true, AllowNestedValues: true,
	}, path)
	if errors.As(err, new(*fs.PathError)) {
		return nil, err
	}
	if err != nil { // the parser's errors quote lines of the file
		return nil, fmt.Errorf("%s is malformed, so it has no valid profile %q", path, p.name)
	}

	section := p.name
	if path == p.configFile && file.HasSection("profile "+p.name) {
		section = "profile " + p.name
	}
	return file.Section(section).KeysHash(), nil
}

// RetrieveWithCredContext implements credentials.Provider.
func (p *profile) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return p.Retrieve()
}

// Retrieve implements credentials.Provider.
func (p *profile) Retrieve() (credentials.Value, error) {
	for _, path := range []string{p.credentialsFile, p.configFile} {
		settings, err := p.read(path)
		keys := credentials.Value{
			AccessKeyID: settings["aws_access_key_id"], SecretAccessKey: settings["aws_secret_access_key"],
			SessionToken: cmp.Or(settings["aws_session_token"], settings["aws_security_token"]), SignerType: credentials.SignatureV4,
		}

		switch command := strings.TrimSpace(settings["credential_process"]); {
		case err != nil:
			return keys, err
		case command != "":
			return p.runProcess(command)
		case keys.AccessKeyID != "" && keys.SecretAccessKey != "":
			return keys, nil
		case keys.AccessKeyID != "" || keys.SecretAccessKey != "":
			return keys, fmt.Errorf("profile %q in %s needs both aws_access_key_id and aws_secret_access_key", p.name, path)
		case cmp.Or(settings["role_arn"], settings["sso_session"], settings["sso_start_url"]) != "":
			return keys, fmt.Errorf("profile %q in %s uses role_arn or SSO, which need a credential_process", p.name, path)
		}
	}
	return credentials.Value{}, fmt.Errorf("no valid profile %q in %s or %s", p.name, p.credentialsFile, p.configFile)
}

// commandWord matches one argument of a credential_process, which may be quoted.
var commandWord = regexp.MustCompile(`"([^"]*)"|'([^']*)'|(\S+)`)

func (p *profile) runProcess(command string) (credentials.Value, error) {
	var args []string
	for _, match := range commandWord.FindAllStringSubmatch(command, -1) {
		args = append(args, cmp.Or(match[1:]...))
	}

	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, args[0], args[1:]...).Output()
	if err != nil {
		return credentials.Value{}, fmt.Errorf("run the credential_process of profile %q: %w", p.name, err)
	}

	// The fields of the output have the names of those of credentials.Value.
	keys := credentials.Value{SignerType: credentials.SignatureV4}
	if json.Unmarshal(out, &keys) != nil || keys.AccessKeyID == "" || keys.SecretAccessKey == "" {
		return keys, fmt.Errorf("the credential_process of profile %q did not print JSON with AccessKeyId and SecretAccessKey", p.name)
	}
	p.SetExpiration(keys.Expiration, time.Minute)
	return keys, nil
}
