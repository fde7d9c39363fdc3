package admin

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/causal"
)

// This file finds out which reads of a key would be stale.

// maxQuorumsTried bounds the search for stale reads. It covers all subsets of up to eight outdated replicas.
const maxQuorumsTried = 255

// simulateReads returns the result of a read for each R that the bucket allows, preferring a stale one.
func (s *summarizer) simulateReads(current rendering) []request.WouldAnswer {
	stale := s.findStaleReads(current)
	var answers []request.WouldAnswer
	for r := 1; r <= len(s.replicas); r++ {
		params, err := placement.ResolveRead(s.get.Bucket, s.state.Settings, len(s.replicas), request.ReadOptions{R: request.Count(r)})
		if err != nil {
			continue // such as R=1 in a linearizable bucket
		}

		// Fallbacks only stand in for primaries that do not respond.
		available := s.primaries
		if !params.Strict {
			available = slices.Concat(s.primaries, s.fallbacks)
		}

		switch {
		case r > len(available):
			answers = append(answers, request.WouldAnswer{R: r, Error: fmt.Sprintf("only %d of %d nodes responded", len(available), r)})
		case r > len(s.primaries):
			answers = append(answers, s.answerFrom(available[:r], current))
		case stale[r] != nil:
			answers = append(answers, s.answerFrom(stale[r], current))
		default:
			dots := formatDots(s.merged.Live(s.now))
			answers = append(answers, request.WouldAnswer{R: r, Found: len(dots) > 0, Values: dots, Complete: true})
		}
	}
	return answers
}

// answerFrom returns the result of a read that merges the given copies.
func (s *summarizer) answerFrom(quorum []nodeCopy, current rendering) request.WouldAnswer {
	var joined *causal.Object
	var names []string
	for _, c := range quorum {
		joined = causal.Join(joined, c.object)
		names = append(names, c.name)
	}

	answer := request.WouldAnswer{R: len(quorum), Values: formatDots(joined.Live(s.now)), Complete: s.isCurrent(joined, current)}
	answer.Found = len(answer.Values) > 0
	if !answer.Complete {
		answer.StaleOn = names
	}
	return answer
}

func (s *summarizer) isCurrent(o *causal.Object, current rendering) bool {
	r, err := s.render(o)
	return err == nil && r.equal(current)
}

// findStaleReads returns, by their number, primaries whose merged copies do not show the current content. A linearizable
// bucket has none, because every majority has the latest decided write.
func (s *summarizer) findStaleReads(current rendering) map[int][]nodeCopy {
	stale := make(map[int][]nodeCopy)
	if s.get.Bucket.Linearizable {
		return stale
	}

	tried := 0
	var extend func(quorum []nodeCopy, joined *causal.Object, rest []nodeCopy)
	extend = func(quorum []nodeCopy, joined *causal.Object, rest []nodeCopy) {
		for i, c := range rest {
			next := causal.Join(joined, c.object)
			hasEverything := causal.Join(next, s.merged) == next // and so has every larger quorum
			if hasEverything || tried == maxQuorumsTried {
				continue
			}
			tried++

			larger := append(slices.Clip(quorum), c)
			if stale[len(larger)] == nil && !s.isCurrent(next, current) {
				stale[len(larger)] = larger
			}
			extend(larger, next, rest[i+1:])
		}
	}
	extend(nil, nil, s.primaries)
	return stale
}

// describeReads says which reads are stale, which are current, and which fail.
func (s *summarizer) describeReads(answers []request.WouldAnswer) string {
	var sentences, current, failing []string
	for _, a := range answers {
		switch {
		case a.Error != "":
			failing = append(failing, strconv.Itoa(a.R))
		case a.Complete:
			current = append(current, strconv.Itoa(a.R))
		default:
			sentences = append(sentences, fmt.Sprintf("A read with R=%d can be stale, as when it reaches only %s.", a.R, humanize.List(a.StaleOn)))
		}
	}

	switch {
	case len(s.primaries) == 0:
		return "No read can confirm this until a replica responds."
	case len(failing) == len(answers):
		return "Every read fails, because too few replicas respond."
	case s.get.Bucket.Linearizable:
		sentences = append(sentences, "No read is stale, because the bucket is linearizable.")
	case len(current) == len(answers) && len(s.silent) == 0:
		return "Every read returns this result."
	case len(current) > 0 && len(s.silent) > 0:
		sentences = append(sentences, "From the nodes that have responded, a read with R="+strings.Join(current, " or ")+" returns this result.")
	case len(current) > 0:
		sentences = append(sentences, "A read with R="+strings.Join(current, " or ")+" returns this result.")
	}

	if len(failing) > 0 {
		sentences = append(sentences, "A read with R="+strings.Join(failing, " or ")+" fails.")
	}
	return strings.Join(sentences, " ") + fmt.Sprintf(" The default is R=%d.", s.get.Params.Quorum)
}
