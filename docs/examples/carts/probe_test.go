//go:build unix && long

package main

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A copy that is cut off stays ready, but fails the load balancer's probe until the network has healed.
func TestService_ProbeOfCutOffCopy(t *testing.T) {
	withPods(t, statefulSetConfig, func(s *podSet) {
		for i := range 3 {
			s.start(fmt.Sprint("carts-", i), vfs.NewMem())
		}
		cutOff, second, third := s.pods["carts-0"], s.pods["carts-1"], s.pods["carts-2"]
		wantStatus := func(p *runningPod, path string, want int) {
			s.t.Helper()
			if status, body := s.send(p, http.MethodGet, path); status != want {
				s.t.Errorf("%s of %s returned %d %q, want %d", path, p.ip, status, body, want)
			}
		}
		wantStatus(cutOff, "/healthz", http.StatusOK)

		s.net.Split([]string{cutOff.ip}, []string{second.ip, third.ip})
		time.Sleep(5 * time.Second)
		wantStatus(cutOff, "/readyz", http.StatusOK)
		wantStatus(cutOff, "/henge/joinedz", http.StatusOK)
		wantStatus(cutOff, "/carts/0", http.StatusServiceUnavailable)
		wantStatus(cutOff, "/healthz", http.StatusServiceUnavailable)
		wantStatus(second, "/healthz", http.StatusOK)
		wantStatus(third, "/healthz", http.StatusOK)

		s.net.Heal()
		time.Sleep(30 * time.Second)
		wantStatus(cutOff, "/healthz", http.StatusOK)
	})
}
