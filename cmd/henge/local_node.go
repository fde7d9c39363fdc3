package main

import (
	"cmp"
	"errors"
	"net"
	"os"
	"slices"

	"go.yaml.in/yaml/v4"
)

// localNodeConfig is the configuration file of the node that the systemd unit runs.
const localNodeConfig = "/etc/henge/henge.yaml"

// useLocalNode takes the URL and the secret file from a node's configuration file. It does nothing if the user has
// selected a cluster or credentials, so that the secret never authenticates requests that were meant to have other rights.
func (t *clusterFlags) useLocalNode(path string) error {
	if t.cmd == nil || slices.ContainsFunc([]string{"url", "ca", "secret-file", "token-file", "token"}, t.isSet) {
		return nil
	}
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil //nolint:nilerr // this machine has no node, or the user may not administer it
	}

	var node struct {
		HTTP       string `yaml:"http"`
		SecretFile string `yaml:"secret-file"`
	}
	err = yaml.Unmarshal(raw, &node)
	host, port, addrErr := net.SplitHostPort(cmp.Or(node.HTTP, ":7420"))
	if err := cmp.Or(err, addrErr); err != nil {
		return usageErrorf("cannot find the local node in %s: %v; correct the file, or set --url", path, err)
	}

	// A node that listens on all interfaces is reachable on loopback.
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1"
	}

	scheme := "http://"
	if node.SecretFile != "" {
		if _, err := os.ReadFile(node.SecretFile); errors.Is(err, os.ErrPermission) {
			return usageErrorf("cannot read the local node's secret: %v; use sudo, or set --ca and --token-file", err)
		}
		scheme = "https://"
		t.tls.secretFile = node.SecretFile
	}
	return t.cmd.Flags().Set("url", scheme+net.JoinHostPort(host, port))
}
