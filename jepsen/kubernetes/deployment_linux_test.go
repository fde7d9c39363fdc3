//go:build long

package kubernetes

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/ring/secret"
)

const (
	cartsPrefix = "carts-" // of the names of the Deployment's pods
	// successorDelay exceeds the 30 seconds for which a pod waits if the whole Deployment is shutting down.
	successorDelay = 40 * time.Second
)

func examplePath(name string) string {
	return filepath.Join(os.Getenv("HENGE_MANUAL"), "examples", "carts", name)
}

// installCarts applies the example's Deployment.
func (d *drill) installCarts() {
	d.kubectl("create", "secret", "generic", "carts", "--from-literal=secret="+secret.New())
	d.kubectl("apply", "--validate=strict", "--filename", examplePath("deployment.yaml"))
}

// scheduleStatefulSet applies the example's StatefulSet under another name, so that sync checks the machines of its pods.
// They never start.
func (d *drill) scheduleStatefulSet() {
	d.heldPrefixes.Store("held-", true)
	manifest := must.Get(os.ReadFile(examplePath("statefulset.yaml")))(d.t)
	must.Do(d.t, os.WriteFile("held.yaml", []byte(strings.ReplaceAll(string(manifest), "carts", "held")), 0o600))
	d.kubectl("apply", "--validate=strict", "--filename=held.yaml")

	cluster.Eventually(d.t, stepTimeout, "three pods have been scheduled", func() (bool, string) {
		return len(d.podsWithPrefix("held-")) == 3, ""
	})
}

// evictCartsPod evicts a pod of the Deployment, and holds up its successor. Other steps run in the meantime.
func (d *drill) evictCartsPod() {
	d.kubectl("wait", "poddisruptionbudget/carts", "--for=jsonpath={.status.disruptionsAllowed}=1", "--timeout="+stepTimeout.String())
	evicted := d.podsWithPrefix(cartsPrefix)[0]
	d.hengeIn(evicted, "settings", "set", "timeout_ms=20000") // for a busy machine
	d.hengeIn(evicted, "put", "greeting", "hello")

	d.heldPrefixes.Store(cartsPrefix, true)
	must.Do(d.t, d.evict(evicted))
	d.evictedAt = time.Now()
}

// startLateSuccessor checks that the evicted pod has waited for its successor, and then hands over its data.
func (d *drill) startLateSuccessor() {
	t := d.t
	pause(t.Context(), successorDelay-time.Since(d.evictedAt))
	pods := d.podsWithPrefix(cartsPrefix)
	if len(pods) != 4 || pods[0].hasExited.Load() {
		t.Fatalf("the Deployment has had %d pods, want 4; the evicted one has exited: %v", len(pods), pods[0].hasExited.Load())
	}
	if err := d.evict(pods[1]); !strings.Contains(fmt.Sprint(err), "disruption budget") {
		t.Fatalf("a second eviction returned %v, want a refusal", err)
	}

	// The stand-in fails the test if the evicted pod exits with an error.
	d.heldPrefixes.Delete(cartsPrefix)
	successor := pods[3]
	await(t, "the successor has replaced the evicted pod", func() error {
		if !pods[0].hasExited.Load() || !successor.isReady.Load() {
			return errors.New(d.hengeIn(pods[1], "status"))
		}
		return nil
	})

	d.awaitMembers(successor, 3)
	if value := d.hengeIn(successor, "get", "greeting", "--r", "all"); strings.TrimSpace(value) != "hello" {
		t.Errorf("the key has the value %q", value)
	}
}

// evict asks the API server to evict a pod, as kubectl drain does.
func (d *drill) evict(p *pod) error {
	eviction := fmt.Sprintf(`{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": %q}}`, p.Metadata.Name)
	return d.call(d.t.Context(), http.MethodPost, corePath+"pods/"+p.Metadata.Name+"/eviction", eviction, nil)
}
