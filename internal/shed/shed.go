// Package shed decides which calls a FIFO queue rejects in a sustained overload. Without shedding, the queue grows until
// every call waits for almost its whole timeout, and the excess fails anyway.
//
// It is like CoDel, in that it drops from the head of the queue and never reorders, except that a long wait alone is no
// reason to drop: a burst, a stall and a fixed number of callers all cause long waits, and all their calls can succeed.
//
//  1. An overload is detected when calls have kept arriving faster than they are served, and the oldest has used 90 % of
//     its maximum wait. A prediction from the current rate would also reject the backlog of a slowdown that ends in time.
//  2. The queue is then trimmed to its newest calls. Those that can wait longer than the call of rule 1 keep their place.
//  3. While the overload lasts, the queue is trimmed again whenever it has grown steadily to a delay of maxDelay, or to
//     half of the maximum wait.
//  4. A call that arrives at a growing queue is rejected if the calls before it already wait for longer than it can.
//
// An untimed call is a first attempt for which nobody has set a deadline or a timeout, as is usual in a bulk job. It is
// never shed, and waits until OutageTimeout after its queue has last advanced, which means that a call like it has got a
// definite result. Untimed calls have a queue of their own, because no call with a deadline could wait behind them.
//
// The Python and JavaScript clients follow the same rules, which api/client/testdata/send_window.json defines by examples.
package shed

import "time"

const (
	// samplePeriod is the shortest period over which arrivals are compared with served calls. A period ends only when a
	// call can be served, so a stall of any length is a single period.
	samplePeriod = 200 * time.Millisecond
	// maxPeriod is the longest period that says anything about the current load. A longer one contains a stall, or a time
	// in which only retries were served.
	maxPeriod = 3 * time.Second
	// noiseDivisor makes an excess of up to 5 % of the served calls count as none.
	noiseDivisor = 20
	// rateDecay is applied to the best rate in each period, so that one fast period counts for about a second.
	rateDecay = 0.9
	// minExcessPeriods distinguishes an overload from a burst. One period without an excess halves the count, which
	// takes it from maxExcessPeriods to below the minimum.
	minExcessPeriods = 4
	maxExcessPeriods = 6
	// minGrowthPeriods distinguishes a lasting overload from a fixed number of callers, who refill a trimmed queue at once.
	minGrowthPeriods = 2

	// During an overload, the delay varies between these bounds. The lower one keeps the servers busy.
	trimmedDelay = 100 * time.Millisecond
	maxDelay     = 400 * time.Millisecond
	// maxConsecutiveDrops paces a trim, because waking thousands of callers at once would delay the calls in flight.
	maxConsecutiveDrops = 16

	// An overload ends after recoveryPeriod without a trim. It also ends after maxOverloadWaits times the maximum wait,
	// and must then be detected again, because the retries of rejected calls could otherwise sustain it forever. Calls are
	// slow until then, which costs about 5 % of the timely successes at three times the capacity.
	recoveryPeriod   = 3 * time.Second
	maxOverloadWaits = 20
)

// Never is the maximum wait of a call that must not be shed.
const Never = 365 * 24 * time.Hour

// OutageTimeout is how long untimed calls wait in a queue that does not advance. The whole queue then fails, so it is far
// longer than the stall of a cloud volume or of a migrating virtual machine.
const OutageTimeout = 10 * time.Second

// MaxUntimed bounds the untimed calls that wait in one client or node, each of which holds 11 to 18 KiB. Further ones wait
// as if the default timeout had been set explicitly.
const MaxUntimed = 100_000

// Policy is the state of one queue, whose lock must guard it. Times count from any fixed instant in the past. The zero
// value is ready to use.
type Policy struct {
	// The current period.
	periodStart     time.Duration
	startLength     int
	arrived, served int

	excessPeriods int           // recent periods in which more calls arrived than were served
	growthPeriods int           // consecutive periods since the last trim in which the queue grew
	bestRate      float64       // the most calls served per second in a recent period
	lastWait      time.Duration // of the last call served

	// The current overload.
	overloadEnd time.Duration
	trimmedAt   time.Duration
	maxShedWait time.Duration // calls with a longer maximum wait are exempt
	dropBefore  time.Duration // the other calls are dropped if they arrived before this time
	drops       int           // since a call was last served
}

// Enqueue reports whether a call that can wait for maxWait may join a queue of the given length.
func (p *Policy) Enqueue(now, maxWait time.Duration, length int) bool {
	if wasIdle := length == 0 && now-p.periodStart > 2*samplePeriod; wasIdle {
		p.restart(now, 0)
	}

	if p.excessPeriods >= minExcessPeriods && p.lastWait > maxWait && p.isTooLong(length, maxWait) {
		return false
	}
	p.arrived++
	return true
}

// Dequeue reports whether the oldest call, for which there is room now, is to be served rather than rejected. The length
// of the queue includes that call.
func (p *Policy) Dequeue(now, arrivedAt, maxWait time.Duration, length int) bool {
	if elapsed := now - p.periodStart; elapsed > maxPeriod {
		p.restart(now, length)
	} else if elapsed >= samplePeriod {
		p.endPeriod(now, length)
	}

	waited := now - arrivedAt
	isLate := waited > maxWait/10*9
	isHalfUsed := p.excessPeriods >= minExcessPeriods && waited > maxWait/2
	hasRegrown := isHalfUsed || p.growthPeriods >= minGrowthPeriods && waited > maxDelay
	switch {
	case isLate && p.excessPeriods >= minExcessPeriods:
		p.recordOverload(now, maxWait)
		p.trim(now, maxWait)
	case hasRegrown && p.IsOverloaded(now) && maxWait <= p.maxShedWait:
		p.trim(now, maxWait)
	}

	if arrivedAt < p.dropBefore && maxWait <= p.maxShedWait && p.drops < maxConsecutiveDrops {
		p.drops++
		return false
	}
	p.drops = 0
	p.served++
	p.lastWait = waited
	return true
}

// IsOverloaded reports whether an overload has been detected and has not ended.
func (p *Policy) IsOverloaded(now time.Duration) bool {
	return now < min(p.overloadEnd, p.trimmedAt+recoveryPeriod)
}

func (p *Policy) isTooLong(length int, maxWait time.Duration) bool {
	return float64(length) > p.bestRate*maxWait.Seconds()
}

func (p *Policy) recordOverload(now, maxWait time.Duration) {
	// Calls with the same timeout differ in how much of it they have used before they arrive.
	similarWait := maxWait + maxWait/4
	if similarWait > p.maxShedWait || !p.IsOverloaded(now) {
		p.maxShedWait = similarWait
		p.overloadEnd = now + maxOverloadWaits*maxWait
	}
}

func (p *Policy) trim(now, maxWait time.Duration) {
	p.trimmedAt = now
	p.dropBefore = now - min(trimmedDelay, maxWait/4)
	p.growthPeriods = 0
}

func (p *Policy) endPeriod(now time.Duration, length int) {
	p.bestRate = max(rateDecay*p.bestRate, float64(p.served)/(now-p.periodStart).Seconds())

	noise := p.served / noiseDivisor
	if p.arrived > p.served+noise {
		p.excessPeriods = min(p.excessPeriods+1, maxExcessPeriods)
	} else {
		p.excessPeriods /= 2
	}
	if length > p.startLength+noise {
		p.growthPeriods++
	} else {
		p.growthPeriods = 0
	}
	p.startPeriod(now, length)
}

// restart discards the evidence of earlier periods.
func (p *Policy) restart(now time.Duration, length int) {
	p.excessPeriods = 0
	p.growthPeriods = 0
	p.startPeriod(now, length)
}

func (p *Policy) startPeriod(now time.Duration, length int) {
	p.periodStart = now
	p.startLength = length
	p.arrived, p.served = 0, 0
}
