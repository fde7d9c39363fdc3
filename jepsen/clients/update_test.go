//go:build unix

package clients

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

func TestMain(m *testing.M) { os.Exit(cluster.Main(m)) }

// Eight buyers make 200 sales, and each lowers the stock count.
func TestUpdate_CountsEverySale(t *testing.T) {
	must.SkipIfShort(t)
	c := cluster.Run(t, cluster.Options{Binary: cluster.Built(t)})
	must.Do(t, c.Command(t.Context(), "bucket", "create", "stock", "--linearizable").Run())

	for program, args := range map[string][]string{
		"python3": {"-B", "-c", `
import sys, henge, concurrent.futures as futures
stock = henge.Bucket(sys.argv[1], "stock")
list(futures.ThreadPoolExecutor(8).map(lambda _: stock.update("py", lambda n: (n or 1000) - 1), range(200)))
print(stock.get("py"))`},
		"node": {"--input-type=module", "-e", `
import { Bucket } from './henge.mjs'
const stock = new Bucket(process.argv[1], 'stock')
const buy = async () => { for (let i = 0; i < 25; i++) await stock.update('js', n => (n ?? 1000) - 1) }
await Promise.all(Array.from({ length: 8 }, buy))
console.log(await stock.get('js'))`},
	} {
		t.Run(program, func(t *testing.T) {
			if _, err := exec.LookPath(program); err != nil {
				t.Skip(err)
			}
			cmd := exec.CommandContext(t.Context(), program, append(args, c.Nodes()[0].URL)...)
			cmd.Dir = "../../docs/clients"
			if out, err := cmd.CombinedOutput(); err != nil || strings.TrimSpace(string(out)) != "800" {
				t.Errorf("stock is %s, want 800; error: %v", out, err)
			}
		})
	}
}
