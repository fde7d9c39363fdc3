package integration

import (
	"os"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

func TestMain(m *testing.M) {
	must.RaiseGOGC()
	os.Exit(m.Run())
}
