package main

import (
	"context"
	"fmt"
	"slices"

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
	Ports  []int  `json:"ports"` // portsPerNode ports for each node
	Path   string `json:"path"`  // the system's binary; empty for a library
	// Flags are extra arguments for the binary.
	Flags []string `json:"flags,omitempty"`
	// Procs, if set, is the binary's GOMAXPROCS.
	Procs int `json:"procs,omitempty"`
}

func (s nodeConfig) addr(node, port int) string {
	return fmt.Sprintf("127.0.0.1:%d", s.port(node, port))
}

func (s nodeConfig) port(node, port int) int { return s.Ports[node*portsPerNode+port] }

// addrs returns the address of the given port on each node.
func (s nodeConfig) addrs(port int) []string {
	var all []string
	for i := range nodes {
		all = append(all, s.addr(i, port))
	}
	return all
}

// onlyNode returns a configuration whose clients reach only the given node.
func (s nodeConfig) onlyNode(node int) nodeConfig {
	s.Ports = slices.Repeat(s.Ports[node*portsPerNode:][:portsPerNode], nodes)
	return s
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
	name      string // in -systems
	title     string // in the results
	guarantee string // durability and consistency of a successful request
	path      string // the binary of Henge; set by selectSystems
	role      role   // set by selectSystems

	serve func(s nodeConfig) (stop func() error, err error) // starts a node; called in the node's process
	ready func(ctx context.Context, s nodeConfig) error     // readiness conditions beyond a successful put; optional
	open  func(ctx context.Context, s nodeConfig) (target, error)
	// pickVictim selects the node to kill or freeze: the leader, if there is one.
	pickVictim func(ctx context.Context, s nodeConfig) (int, error)
	// embed opens the system inside this process. The systems of -embedded have only this and a name.
	embed func(ctx context.Context, dir string) (embeddedStore, error)
}

// role distinguishes the clusters of one system of Henge. It is the suffix of their titles.
type role string

const (
	measuredRole role = ""
	beforeRole   role = ", before" // the binary of -before
	// controlRole is a second cluster of the binary of -before or, without that flag, of the measured one. Its difference
	// from the first is the noise of the run.
	controlRole role = ", control"
)

// label returns the name of the system's cluster in the results.
func (s system) label() string { return s.title + string(s.role) }

func (s system) isHenge() bool { return s.name == hengeCommand || s.name == hengeLinearizable }

// isStore is false only for the floor.
func (s system) isStore() bool { return s.name != floorName }

// target is an open client of a system under test.
type target interface {
	loadgen.Target
	Close() error
}

// allSystems returns the supported systems.
func allSystems() []system {
	return []system{hengeSystem(), linearizableSystem(), etcdSystem(), natsSystem(false), natsSystem(true), floorSystem()}
}

func findSystem(name string) (system, error) {
	for _, s := range allSystems() {
		if s.name == name {
			return s, nil
		}
	}
	return system{}, fmt.Errorf("unknown system %q", name)
}
