// Package kubernetes tests the manifests in docs/deploy under the real API server, scheduler and controllers of Kubernetes.
//
// A stand-in replaces the kubelet, the volume provisioner and the cluster's network. It runs each pod's arguments and
// environment in a network namespace with a new address and in a root directory with the pod's volumes, as the pod's user.
// It runs the startup and readiness probes and the grace period, but no hooks, no liveness probes and no resource
// limits. A Service has no virtual address: its name resolves to its ready endpoints.
//
// The test runs in network, mount and PID namespaces of its own, so it cannot reach other machines, and the kernel removes
// its processes, links and mounts when it ends. It needs root, ip, dnsmasq, etcd, kubectl and the control plane's
// programs. HENGE_MANUAL selects another copy of the docs directory, and HENGE_BINARY another static binary.
package kubernetes
