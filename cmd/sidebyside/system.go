package main

import (
	"context"
	"fmt"

	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// nodes is the cluster size: the smallest that tolerates a failure.
const nodes = 3

const portsPerNode = 3

// nodeConfig is the configuration that is passed to a node process.
type nodeConfig struct {
	System string `json:"system"`
	Index  int    `json:"index"`
	Dir    string `json:"dir"`
	Ports  []int  `json:"ports"` // portsPerNode ports for each node, including one node that may be added as a replacement
	Path   string `json:"path"`  // the system's binary; empty for a library
	// Flags are extra arguments for the binary.
	Flags []string `json:"flags,omitempty"`
	// Procs, if set, is the binary's GOMAXPROCS.
	Procs int `json:"procs,omitempty"`
	// Dead is the index of the node that was killed. It is set when a fourth node is started to replace that node.
	Dead int `json:"dead,omitempty"`
}

func (s nodeConfig) addr(node, port int) string {
	return fmt.Sprintf("127.0.0.1:%d", s.port(node, port))
}

func (s nodeConfig) port(node, port int) int { return s.Ports[node*portsPerNode+port] }

// addrs returns the address of the given port on each of the three original nodes.
func (s nodeConfig) addrs(port int) []string {
	var all []string
	for i := range nodes {
		all = append(all, s.addr(i, port))
	}
	return all
}

func (s nodeConfig) name(node int) string { return fmt.Sprintf("n%d", node+1) }

// Indexes into a node's ports.
const (
	clientPort = iota
	peerPort
	otherPort
)

// system is a store under test.
type system struct {
	name        string
	path        string                                            // its binary; set by selectSystems
	serve       func(s nodeConfig) (stop func() error, err error) // starts a node; called in the node's process
	ready       func(ctx context.Context, s nodeConfig) error     // readiness conditions beyond a successful put; optional
	accessPaths []accessPath
	routesByKey bool // whether the primary client chooses a node for each key
	// pickVictim selects the node to kill or freeze in the failover measurement: the leader, if there is one. It is nil if the
	// system takes no part in that measurement.
	pickVictim func(ctx context.Context, s nodeConfig) (int, error)
	growth     *growthHooks // nil if the system does not take part in -growth
	// embed opens the system inside this process. The systems of -embedded have only this and a name.
	embed func(ctx context.Context, dir string) (embeddedStore, error)
}

// accessPath is a way to use a system: a client, protocol and consistency level. Each has its own rows in the results.
type accessPath struct {
	name      string
	guarantee string // durability and consistency of a successful request
	open      func(ctx context.Context, s nodeConfig) (target, error)
}

// target is an open client of a system under test.
type target interface {
	loadgen.Target
	Close() error
}

// allSystems returns the supported systems in table order.
func allSystems() []system {
	return []system{
		hengeSystem(hengeCommand, hengeTitle), hengeSystem(hengeBefore, beforeTitle), hengeSystem(hengeControl, controlTitle),
		linearizableSystem(), plainHTTPSystem(), etcdSystem(), natsSystem(false), natsSystem(true), floorSystem(),
	}
}

// allAccessPaths returns the access paths (client, protocol and consistency level) of all systems, in the order of the
// results table.
func allAccessPaths() (all []accessPath) {
	for _, s := range allSystems() {
		all = append(all, s.accessPaths...)
	}
	return all
}

func findSystem(name string) (system, error) {
	for _, s := range allSystems() {
		if s.name == name {
			return s, nil
		}
	}
	return system{}, fmt.Errorf("unknown system %q", name)
}
