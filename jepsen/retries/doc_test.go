// Package retries tests, with real processes behind HAProxy, that the abandoned attempt of a retried write undoes no later
// write. It has no code besides its tests, which need Linux, root, haproxy and HENGE_LONG=1. HENGE_BINARY names another
// henge program to test.
package retries
