package backup

import (
	"os"
	"testing"

	"github.com/hengedb/henge/internal/must"
)

func TestMain(m *testing.M) {
	must.RaiseGOGC()
	os.Exit(m.Run())
}
