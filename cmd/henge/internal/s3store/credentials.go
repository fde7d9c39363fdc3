package s3store

import (
	"bytes"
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

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"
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
	switch _, err := keys.GetWithContext(nil); {
	case errors.Is(err, errProcess):
		return nil, fmt.Errorf("no S3 credentials: %w", err)
	case err != nil:
		return nil, fmt.Errorf("no S3 credentials: %w; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE and AWS_PROFILE", err)
	}
	return keys, nil
}

// profile is a credentials.Provider that reads the files of the AWS CLI. Unless the keys come from a
// credential_process, it reads them for every request, so that a running backup uses renewed keys.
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
			return keys, p.checkNoRole(settings)
		case keys.AccessKeyID != "" || keys.SecretAccessKey != "":
			return keys, fmt.Errorf("profile %q in %s needs both aws_access_key_id and aws_secret_access_key", p.name, path)
		case cmp.Or(settings["role_arn"], settings["sso_session"], settings["sso_start_url"]) != "":
			return keys, fmt.Errorf("profile %q in %s uses role_arn or SSO, which need a credential_process", p.name, path)
		}
	}
	return credentials.Value{}, fmt.Errorf("no valid profile %q in %s or %s", p.name, p.credentialsFile, p.configFile)
}

// checkNoRole rejects a profile whose keys are only the source of a role, because requests would otherwise run with
// other permissions than those of the role.
func (p *profile) checkNoRole(settings map[string]string) error {
	config, _ := p.read(p.configFile) // optional, since the keys have been found
	if cmp.Or(settings["role_arn"], config["role_arn"]) != "" {
		return fmt.Errorf("profile %q uses role_arn, which needs a credential_process", p.name)
	}
	return nil
}

const (
	// renewalMargin is how long before their expiry the keys of a process are renewed.
	renewalMargin = time.Minute
	// longTermKeyTTL is how long keys without an expiry are kept. The process may prompt its user or take seconds, so it
	// must not run for every request, but a long backup should still pick up rotated keys.
	longTermKeyTTL = 10 * time.Minute
	// maxStderrBytes is how much of the end of a failed process's standard error is reported.
	maxStderrBytes = 500
)

var errProcess = errors.New("credential_process failed")

// commandWord matches one argument of a credential_process, which may be quoted.
var commandWord = regexp.MustCompile(`"([^"]*)"|'([^']*)'|(\S+)`)

func splitCommand(command string) (args []string) {
	// The INI parser removes the quotes around a whole value, such as a path with a space and no arguments.
	if _, err := exec.LookPath(command); err == nil {
		return []string{command}
	}
	for _, match := range commandWord.FindAllStringSubmatch(command, -1) {
		args = append(args, cmp.Or(match[1:]...))
	}
	return args
}

func (p *profile) runProcess(command string) (credentials.Value, error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	args := splitCommand(command)
	out, err := exec.CommandContext(ctx, args[0], args[1:]...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && len(exit.Stderr) > 0 {
		stderr := exit.Stderr[max(0, len(exit.Stderr)-maxStderrBytes):]
		err = fmt.Errorf("%w: %q", err, bytes.TrimSpace(stderr))
	}

	var keys credentials.Value
	if err == nil {
		keys, err = parseProcessOutput(out)
	}
	if err != nil {
		return keys, fmt.Errorf("%w for profile %q: %w", errProcess, p.name, err)
	}

	if keys.Expiration.IsZero() {
		p.SetExpiration(time.Now().Add(longTermKeyTTL), 0)
	} else {
		p.SetExpiration(keys.Expiration, renewalMargin)
	}
	return keys, nil
}

// parseProcessOutput decodes what a credential_process has printed. Its errors do not quote that, because it has secrets.
func parseProcessOutput(out []byte) (credentials.Value, error) {
	var fields struct{ AccessKeyID, SecretAccessKey, SessionToken, Expiration string }
	if json.Unmarshal(out, &fields) != nil || fields.AccessKeyID == "" || fields.SecretAccessKey == "" {
		return credentials.Value{}, errors.New("it did not print JSON with AccessKeyId and SecretAccessKey")
	}

	keys := credentials.Value{
		AccessKeyID: fields.AccessKeyID, SecretAccessKey: fields.SecretAccessKey, SessionToken: fields.SessionToken, SignerType: credentials.SignatureV4,
	}
	if fields.Expiration == "" {
		return keys, nil
	}

	// ISO 8601 allows an offset with or without a colon.
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05Z0700"} {
		if expiry, err := time.Parse(layout, fields.Expiration); err == nil {
			keys.Expiration = expiry
			return keys, nil
		}
	}
	return credentials.Value{}, errors.New("its Expiration is not a time such as 2030-01-02T15:04:05Z")
}
