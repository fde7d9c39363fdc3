// Package kubernetes tests the manifests in docs/deploy and docs/examples/carts under Kubernetes. Both of its drills run in
// network, mount and PID namespaces of their own, so they cannot reach other machines, and the kernel removes their
// processes, links and mounts when they end. Both need root.
//
// # Real kubelets
//
// The tests TestKubelets_* run the manual's commands against a cluster of four machines, each with a kubelet, containerd and
// kube-proxy. The script kubelet.sh starts that cluster, and lists the programs that it needs; the tests also need buildah.
// They are skipped under cgroup v2.
//
// # A stand-in for the kubelet
//
// TestManifest_Lifecycle has the real API server, scheduler and controllers, and works with any version of cgroups.
// A stand-in replaces the kubelet, the volume provisioner and the cluster's network. It runs each pod's arguments and
// environment in a network namespace with a new address and in a root directory with the pod's volumes, as the pod's user.
// It runs the startup and readiness probes and the grace period, but no hooks, no liveness probes and no resource
// limits. A Service has no virtual address: its name resolves to its ready endpoints.
//
// It needs ip, dnsmasq, etcd, kubectl and the control plane's programs. HENGE_MANUAL selects another copy of the docs
// directory, and HENGE_BINARY another static binary of henge.
package kubernetes
