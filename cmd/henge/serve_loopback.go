package main

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
)

// hostLookup is the signature of net.Resolver.LookupHost.
type hostLookup func(ctx context.Context, host string) ([]string, error)

// checkReachable names the missing flags if the node listens on loopback but joins another machine, which could not
// connect back. That is an error for a new node that has no other way into a cluster, and otherwise a warning.
func (f *serveFlags) checkReachable(ctx context.Context, lookup hostLookup, logger *slog.Logger) error {
	missing := slices.Concat(flagForAllInterfaces("rpc", f.opts.RPC), flagForAllInterfaces("gossip", f.opts.Gossip))
	if len(missing) == 0 {
		return nil
	}
	remote := findRemoteAddrs(ctx, lookup, f.opts.Join)
	if len(remote) == 0 {
		return nil
	}

	remedy := "add " + strings.Join(append(flagForAllInterfaces("http", f.opts.HTTP), missing...), " ")
	if f.opts.SecretFile == "" && !f.opts.Insecure {
		remedy += ", and protect these ports with --secret-file"
	}
	if f.fresh && !f.opts.Init && len(remote) == len(f.opts.Join) {
		return usageErrorf("--join %s is on another machine, which cannot reach this node because it listens on loopback; %s", remote[0], remedy)
	}
	logger.Warn("node listens on loopback but joins another machine", slog.String("join", remote[0]), slog.String("remedy", remedy))
	return nil
}

// flagForAllInterfaces returns the flag that moves a listener off loopback, or nil if it is not there.
func flagForAllInterfaces(name, addr string) []string {
	host, port, _ := net.SplitHostPort(addr) // henge.Open reports a malformed address
	if !isLoopbackHost(host) {
		return nil
	}
	return []string{fmt.Sprintf("--%s :%s", name, port)}
}

// joinsOnlyLoopback reports whether the node has seeds, and all of them are on loopback.
func (f *serveFlags) joinsOnlyLoopback() bool {
	for _, addr := range f.opts.Join {
		host, _, _ := net.SplitHostPort(addr) // validate reports a malformed address
		if !isLoopbackHost(host) {
			return false
		}
	}
	return len(f.opts.Join) > 0
}

func isLoopbackHost(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// findRemoteAddrs returns each host:port that is known to belong to another machine.
func findRemoteAddrs(ctx context.Context, lookup hostLookup, addrs []string) (remote []string) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()

	isLocal := func(ip string) bool { return net.ParseIP(ip).IsUnspecified() || isLocalHost(ip) }
	for _, addr := range addrs {
		host, _, _ := net.SplitHostPort(addr) // checked by validate
		if ips, err := lookup(ctx, host); err == nil && !slices.ContainsFunc(ips, isLocal) {
			remote = append(remote, addr)
		}
	}
	return remote
}
