package ring

import (
	"cmp"
	"slices"
)

// zoneGroup is a failure domain, whose members should not replicate the same partition. A member without a zone forms a
// group of its own.
type zoneGroup struct {
	members []int // indexes into the member list
	weight  int   // sum of the members' weights
}

func zonesIn(members []Member) []zoneGroup {
	var zones []zoneGroup
	at := map[string]int{}
	for i, m := range members {
		z, known := at[m.Zone]
		if !known || m.Zone == "" {
			z = len(zones)
			zones = append(zones, zoneGroup{})
			at[m.Zone] = z
		}
		zones[z].members = append(zones[z].members, i)
		zones[z].weight += m.Weight
	}
	return zones
}

// computeShares returns how many of q partitions, with n replicas each, every member should store. Shares are
// proportional to weight, subject to these bounds:
//
//   - a member stores a partition at most once, so its share is at most q;
//   - with n or more zones, the same holds for each zone;
//   - with fewer zones, each zone stores every partition, so its share is at least q.
//
// What a bound takes from one member is distributed to the others by weight. down and up are the exact shares rounded
// down and up.
func computeShares(members []Member, zones []zoneGroup, q, n int) (out, down, up []int) {
	split := splitAtMostOnePerZone
	if len(zones) < n {
		split = splitAtLeastOnePerZone
	}
	byMember, byZone := split(members, zones, q, n)
	totals := byZone.roundToTotal(q * n)

	// Round the zones' shares first and then the members' within each zone, so that rounding keeps the bounds on zones.
	out = make([]int, len(members))
	down = make([]int, len(members))
	up = make([]int, len(members))
	for z, zone := range zones {
		in := byMember[z]
		for k, share := range in.roundToTotal(totals[z]) {
			i := zone.members[k]
			out[i] = share
			down[i] = int(in.numerators[k] / in.denominator)
			up[i] = int((in.numerators[k] + in.denominator - 1) / in.denominator)
		}
	}
	return out, down, up
}

// splitAtMostOnePerZone computes the members' shares of the replicas when there are at least n zones, so that no zone
// stores a partition twice. It divides the replicas among zones by weight, then among the members of each zone.
func splitAtMostOnePerZone(members []Member, zones []zoneGroup, q, n int) (byMember []fractions, byZone fractions) {
	weights := make([]int, len(zones))
	for z := range zones {
		weights[z] = zones[z].weight
	}
	byZone = divideByWeight(weights, q*n, q)
	for z, zone := range zones {
		in := fractions{denominator: byZone.denominator * int64(zone.weight)}
		for _, i := range zone.members {
			in.numerators = append(in.numerators, byZone.numerators[z]*int64(members[i].Weight))
		}
		byMember = append(byMember, in)
	}
	return byMember, byZone
}

// splitAtLeastOnePerZone computes the members' shares of the replicas when there are fewer than n zones, so that each
// zone must store all q partitions. It divides the replicas among all members by weight, then repeatedly raises any
// zone with fewer than q replicas to q and divides the rest again.
func splitAtLeastOnePerZone(members []Member, zones []zoneGroup, q, n int) (byMember []fractions, byZone fractions) {
	byMember = make([]fractions, len(zones))
	lifted := make([]bool, len(zones))
	lifts := 0
	for again := true; again; {
		// Divide the replicas that the raised zones do not take among the members of the other zones.
		var weights []int
		for z, zone := range zones {
			for _, i := range zone.members {
				if !lifted[z] {
					weights = append(weights, members[i].Weight)
				}
			}
		}
		rest := divideByWeight(weights, q*(n-lifts), q)

		// Add up each zone's share. Raising a zone to q lowers the shares of the others, so it takes another pass.
		byZone = fractions{numerators: make([]int64, len(zones)), denominator: rest.denominator}
		again = false
		for z, zone := range zones {
			if lifted[z] {
				byZone.numerators[z] = int64(q) * rest.denominator
				continue
			}
			byMember[z] = fractions{numerators: rest.numerators[:len(zone.members)], denominator: rest.denominator}
			rest.numerators = rest.numerators[len(zone.members):]
			for _, numerator := range byMember[z].numerators {
				byZone.numerators[z] += numerator
			}

			if byZone.numerators[z] < int64(q)*rest.denominator {
				lifted[z] = true
				again = true
				lifts++
				byMember[z] = fractions{denominator: int64(zone.weight)}
				for _, i := range zone.members {
					byMember[z].numerators = append(byMember[z].numerators, int64(q*members[i].Weight))
				}
			}
		}
	}
	return byMember, byZone
}

// fractions are unrounded replica counts with a common denominator. They cannot overflow: with 4,096 members of weight
// 1,000 and 65,536 partitions of 64 replicas, intermediate products stay below 2^60.
type fractions struct {
	numerators  []int64
	denominator int64
}

// divideByWeight splits a replica count (total) into one part per weight, in proportion to the weights and with no part
// above limit. total must not exceed limit * len(weights).
func divideByWeight(weights []int, total, limit int) fractions {
	totalWeight := 0
	for _, w := range weights {
		totalWeight += w
	}

	full := make([]bool, len(weights))
	for again := true; again; {
		again = false
		for i, w := range weights {
			// Cap a part whose proportional share exceeds the limit. That only raises the shares of the remaining
			// parts, so a capped part never needs to be reconsidered.
			if !full[i] && int64(w)*int64(total) > int64(limit)*int64(totalWeight) {
				full[i] = true
				again = true
				total = total - limit
				totalWeight = totalWeight - w
			}
		}
	}

	p := fractions{numerators: make([]int64, len(weights)), denominator: int64(max(totalWeight, 1))}
	for i, w := range weights {
		p.numerators[i] = int64(w) * int64(total)
		if full[i] {
			p.numerators[i] = int64(limit) * p.denominator
		}
	}
	return p
}

// roundToTotal rounds the fractions to integers that sum to total, by the largest remainder method. total must lie
// between the sums of their floors and ceilings.
func (f fractions) roundToTotal(total int) []int {
	out := make([]int, len(f.numerators))
	order := make([]int, len(f.numerators))
	for i, numerator := range f.numerators {
		out[i] = int(numerator / f.denominator)
		order[i] = i
		total -= out[i]
	}

	slices.SortStableFunc(order, func(i, j int) int { return cmp.Compare(f.numerators[j]%f.denominator, f.numerators[i]%f.denominator) })
	for _, i := range order[:total] {
		out[i]++
	}
	return out
}
