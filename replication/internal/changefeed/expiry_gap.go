package changefeed

// This file lets a feed of expiry events continue after a reset with the records that the logs still have. A listing cannot
// replace them, because it lacks the keys that have expired.
//
// A reset chooses new positions as in any feed, but keeps them in Consumer.gapEnds, and reads on from the old ones. A log
// must be complete from the later of its two positions, or the feed resets again. The feed therefore announces every gap
// that it would announce if it had jumped to the new positions, and delivers a superset of those events. Each event is
// decided by readExpiry, which does not depend on other records, so a gap causes no false event.

// continueInGap follows the choice of new positions at a reset. It returns to the previous ones, or to the beginning of
// the logs if previous is nil.
func (c *Consumer) continueInGap(previous memberPositions) {
	c.gapEnds = c.positions
	c.positions = make(memberPositions, len(c.gapEnds))

	// A previous position can be the later one, for example if it came from a clock that is ahead.
	for id, end := range c.gapEnds {
		c.positions[id] = end
		if p := previous[id]; p.copies < end.copies {
			c.positions[id] = logPosition{at: min(p.at, end.at), copies: p.copies, mark: p.mark}
		}
	}
}

// isInGap reports whether some log has not been read up to its position in gapEnds.
func (c *Consumer) isInGap() bool {
	for id, end := range c.gapEnds {
		if c.positions[id].copies < end.copies {
			return true
		}
	}
	return false
}

// completeFrom returns the positions from which the logs must be complete.
func (c *Consumer) completeFrom() memberPositions {
	later := make(memberPositions, len(c.positions))
	for id, p := range c.positions {
		if end := c.gapEnds[id]; p.copies < end.copies {
			p = end
		}
		later[id] = p
	}
	return later
}

// updateGapMembers adapts gapEnds to the members of the consumer's state. It must precede the update of the positions.
func (c *Consumer) updateGapMembers() {
	if !c.isInGap() {
		c.gapEnds = nil
		return
	}
	c.gapEnds = c.completeFrom()
	c.gapEnds.updateMembers(c.state.Members, c.state.Settings.FeedSkew())
}

// appendGap turns the cursor of a consumer that is in a gap into one for completeFrom, which ends with the cursor of the
// actual positions.
func (c *Consumer) appendGap(cur *cursor) {
	actual := *cur
	actual.after = ""
	cur.after = actual.String()
	cur.positions = c.completeFrom()
}

// resumeGap is the inverse of appendGap, once the consumer has the positions of cur. It ignores another kind of suffix,
// which releases up to 0.12.0 have appended.
func (c *Consumer) resumeGap(cur *cursor) {
	actual, err := parseCursor(cur.after)
	if !cur.expiries || err != nil {
		return
	}
	c.gapEnds = c.positions
	c.resumeFrom(actual)
}
