//go:build long

package kubernetes

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/hengedb/henge/internal/must"
)

// shopContainer completes the Deployment of docs/embedded-service.md, with the flags that correspond to its options.
const shopContainer = `
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: shop
          image: henge
          args: [serve, --data=/data, "--gossip=$(POD_IP):7422", "--join=shop-nodes:7422", --auto-manage, --expect=3, --leave-on-shutdown, --partitions=32]
          env:
            - {name: HENGE_SECRET_FILE, value: /secret/secret}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
          ports: [{name: https, containerPort: 7420}]
          readinessProbe: {httpGet: {path: /joinedz, port: https, scheme: HTTPS}, periodSeconds: 2}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: data, mountPath: /data}, {name: secret, mountPath: /secret}]
      volumes: [{name: data, emptyDir: {}}, {name: secret, secret: {secretName: henge, defaultMode: 0440}}]
`

const (
	shopPrefix = "shop-" // of the names of the Deployment's pods
	// successorDelay exceeds the 30 seconds for which a pod waits if the whole Deployment is shutting down.
	successorDelay = 40 * time.Second
)

// installShop applies the YAML of the recipe for a Deployment.
func (d *drill) installShop() {
	page := must.Get(os.ReadFile(filepath.Join(os.Getenv("HENGE_MANUAL"), "embedded-service.md")))(d.t)
	var objects []string
	for _, block := range regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		objects = append(objects, block[1])
	}

	must.Do(d.t, os.WriteFile("shop.yaml", []byte(strings.Join(objects, "---\n")+shopContainer), 0o600))
	d.kubectl("apply", "--validate=strict", "--filename=shop.yaml")
}

// evictShopPod evicts a pod of the Deployment, and holds up its successor. Other steps run in the meantime.
func (d *drill) evictShopPod() {
	d.kubectl("wait", "poddisruptionbudget/shop", "--for=jsonpath={.status.disruptionsAllowed}=1", "--timeout="+stepTimeout.String())
	evicted := d.podsWithPrefix(shopPrefix)[0]
	d.hengeIn(evicted, "settings", "set", "timeout_ms=20000") // for a busy machine
	d.hengeIn(evicted, "put", "greeting", "hello")

	d.heldPrefixes.Store(shopPrefix, true)
	must.Do(d.t, d.evict(evicted))
	d.evictedAt = time.Now()
}

// startLateSuccessor checks that the evicted pod has waited for its successor, and then hands over its data.
func (d *drill) startLateSuccessor() {
	t := d.t
	pause(t.Context(), successorDelay-time.Since(d.evictedAt))
	pods := d.podsWithPrefix(shopPrefix)
	if len(pods) != 4 || pods[0].hasExited.Load() {
		t.Fatalf("the Deployment has had %d pods, want 4; the evicted one has exited: %v", len(pods), pods[0].hasExited.Load())
	}
	if err := d.evict(pods[1]); !strings.Contains(fmt.Sprint(err), "disruption budget") {
		t.Fatalf("a second eviction returned %v, want a refusal", err)
	}

	// The stand-in fails the test if the evicted pod exits with an error.
	d.heldPrefixes.Delete(shopPrefix)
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
