package wire

import (
	"net"
	"net/netip"
	"slices"
	"strings"
)

// SchemePolicy chooses between http and https for an address that has no scheme. A token leaves its machine in the clear
// only if the user has written "http://".
type SchemePolicy struct {
	Seeds    []string // the URLs and bare addresses that the user has given
	HasRoots bool     // the user has given a CA or the cluster secret, and so expects TLS
	HasToken bool
}

// SeedURLs returns the seeds, with a scheme added to each bare host:port.
func (p SchemePolicy) SeedURLs() []string {
	urls := slices.Clone(p.Seeds)
	for i, seed := range urls {
		if URLOf(seed) != seed {
			urls[i] = p.defaultScheme(seed) + "://" + seed
		}
	}
	return urls
}

// MemberScheme returns the scheme for the host:port that a member advertises. If the seeds have both schemes, https wins
// whatever their order is.
func (p SchemePolicy) MemberScheme(address string) string {
	switch {
	case hasScheme(p.SeedURLs(), "https"):
		return "https"
	case hasScheme(p.Seeds, "http"):
		return "http"
	}
	return p.defaultScheme(address)
}

func (p SchemePolicy) defaultScheme(address string) string {
	if p.HasRoots || p.HasToken && !isOwnMachine(address) {
		return "https"
	}
	return "http"
}

// hasScheme reports whether any of the URLs has the scheme.
func hasScheme(urls []string, scheme string) bool {
	return slices.ContainsFunc(urls, func(u string) bool { return strings.HasPrefix(strings.ToLower(u), scheme+"://") })
}

// isOwnMachine reports whether a connection to a host:port stays on this machine.
func isOwnMachine(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.IsLoopback() || ip.IsUnspecified()
	}
	return strings.EqualFold(host, "localhost")
}
