// Package seeds runs a randomized test with many seeds: first regression seeds that
// failed in the past, then fresh ones. A plain "go test" runs a few fixed seeds, and the environment selects more:
//
//	HENGE_LONG=1       run the newest regression seed, and fresh ones for the test's time budget, as CI does
//	HENGE_SEEDS=1000   run this many fresh seeds, however long they take
//	HENGE_FROM=5000    start the fresh seeds at this number; the default is 1
//	HENGE_SEED=17      run only this seed, with as much detail as the test can give
//
// Regression seeds are stored in testdata/seeds/NAME, where NAME is the name of the test. Each line has one seed and a
// # comment that says why it is kept. A seed that fails is appended automatically, so that it runs again while the
// bug is being fixed. It stops reproducing the bug when timers or messages change, so replace it with a directed test,
// and commit it only if you cannot write one.
package seeds
