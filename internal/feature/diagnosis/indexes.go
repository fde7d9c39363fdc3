package diagnosis

import (
	"fmt"
	"slices"

	"github.com/hengedb/henge/internal/humanize"
)

// maxReportedIndexes limits the sentences about indexes, because a forced layout rebuilds all of them.
const maxReportedIndexes = 5

// explainIndexes names the nodes that are building an index, and the indexes that have overflow entries. Neither is a
// todo, because the cluster is healthy.
func (vb *verdictBuilder) explainIndexes() {
	var reasons []string
	builders := map[string][]string{}
	for _, n := range vb.Nodes {
		if n.Status == nil {
			continue
		}
		for _, s := range n.Status.Indexes {
			index := fmt.Sprintf("Index %s of bucket %s", s.Name, s.Bucket)
			if !s.Built {
				builders[index] = append(builders[index], fmt.Sprintf("%s (%.0f%%)", n.Name, 100*s.Progress))
			} else if s.Overflows {
				reasons = append(reasons, index+" has values with too many elements, which slow down every query: split them.")
			}
		}
	}
	for index, nodes := range builders {
		slices.Sort(nodes)
		reasons = append(reasons, fmt.Sprintf("%s is being built on %s.", index, humanize.List(nodes)))
	}

	slices.Sort(reasons)
	reasons = slices.Compact(reasons)
	if len(reasons) > maxReportedIndexes {
		reasons = append(reasons[:maxReportedIndexes], "henge status -o json lists more such indexes.")
	}
	vb.why = append(vb.why, reasons...)
}
