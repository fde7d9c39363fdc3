// Load shedding for a FIFO queue in a sustained overload. Times are in milliseconds. The Go package internal/shed
// explains the rules and constants, and api/client/testdata/send_window.json has examples.

const SAMPLE_PERIOD = 200
const MAX_PERIOD = 3000
const NOISE_DIVISOR = 20
const RATE_DECAY = 0.9
const MIN_EXCESS_PERIODS = 4
const MAX_EXCESS_PERIODS = 6
const MIN_GROWTH_PERIODS = 2
const TRIMMED_DELAY = 100
const MAX_DELAY = 400
const MAX_CONSECUTIVE_DROPS = 16
const RECOVERY_PERIOD = 3000
const MAX_OVERLOAD_WAITS = 20

/**
 * @param {number} start
 * @param {number} startLength
 */
const newPeriod = (start, startLength) => ({ start, startLength, arrived: 0, served: 0 })

/** Decides which calls one queue rejects. */
export class SheddingPolicy {
  #period = newPeriod(-Infinity, 0)
  #excessPeriods = 0 // recent periods in which more calls arrived than were served
  #growthPeriods = 0 // consecutive periods since the last trim in which the queue grew
  #bestRate = 0
  #lastWait = 0 // of the last call served

  #overloadEnd = -Infinity
  #trimmedAt = -Infinity
  #maxShedWait = 0 // calls with a longer maximum wait are exempt
  #dropBefore = -Infinity // the other calls are dropped if they arrived before this time
  #drops = 0 // since a call was last served

  /**
   * Reports whether a call may join a queue of the given length.
   * @param {number} now
   * @param {number} maxWait
   * @param {number} length
   */
  enqueue(now, maxWait, length) {
    if (length === 0 && now - this.#period.start > 2 * SAMPLE_PERIOD) this.#restart(now, 0)

    const isTooLong = this.#lastWait > maxWait && length > this.#bestRate * maxWait
    if (isTooLong && this.#excessPeriods >= MIN_EXCESS_PERIODS) return false
    this.#period.arrived++
    return true
  }

  /**
   * Reports whether the oldest call, which the length includes, is to be served rather than rejected.
   * @param {number} now
   * @param {number} arrivedAt
   * @param {number} maxWait
   * @param {number} length
   */
  dequeue(now, arrivedAt, maxWait, length) {
    const elapsed = now - this.#period.start
    if (elapsed > MAX_PERIOD) this.#restart(now, length)
    else if (elapsed >= SAMPLE_PERIOD) this.#endPeriod(now, length)

    const waited = now - arrivedAt
    const isLate = waited > 0.9 * maxWait
    const isHalfUsed = this.#excessPeriods >= MIN_EXCESS_PERIODS && waited > maxWait / 2
    const hasRegrown = isHalfUsed || (this.#growthPeriods >= MIN_GROWTH_PERIODS && waited > MAX_DELAY)
    if (isLate && this.#excessPeriods >= MIN_EXCESS_PERIODS) {
      this.#recordOverload(now, maxWait)
      this.#trim(now, maxWait)
    } else if (hasRegrown && this.#isOverloaded(now) && maxWait <= this.#maxShedWait) {
      this.#trim(now, maxWait)
    }

    if (arrivedAt < this.#dropBefore && maxWait <= this.#maxShedWait && this.#drops < MAX_CONSECUTIVE_DROPS) {
      this.#drops++
      return false
    }
    this.#drops = 0
    this.#period.served++
    this.#lastWait = waited
    return true
  }

  /** @param {number} now */
  #isOverloaded(now) {
    return now < Math.min(this.#overloadEnd, this.#trimmedAt + RECOVERY_PERIOD)
  }

  /**
   * @param {number} now
   * @param {number} maxWait
   */
  #recordOverload(now, maxWait) {
    // Calls with the same timeout differ in how much of it they have used before they arrive.
    const similarWait = 1.25 * maxWait
    if (similarWait > this.#maxShedWait || !this.#isOverloaded(now)) {
      this.#maxShedWait = similarWait
      this.#overloadEnd = now + MAX_OVERLOAD_WAITS * maxWait
    }
  }

  /**
   * @param {number} now
   * @param {number} maxWait
   */
  #trim(now, maxWait) {
    this.#trimmedAt = now
    this.#dropBefore = now - Math.min(TRIMMED_DELAY, maxWait / 4)
    this.#growthPeriods = 0
  }

  /**
   * @param {number} now
   * @param {number} length
   */
  #restart(now, length) {
    this.#excessPeriods = 0
    this.#growthPeriods = 0
    this.#period = newPeriod(now, length)
  }

  /**
   * @param {number} now
   * @param {number} length
   */
  #endPeriod(now, length) {
    const { start, startLength, arrived, served } = this.#period
    this.#bestRate = Math.max(RATE_DECAY * this.#bestRate, served / (now - start))

    const noise = Math.floor(served / NOISE_DIVISOR)
    if (arrived > served + noise) this.#excessPeriods = Math.min(this.#excessPeriods + 1, MAX_EXCESS_PERIODS)
    else this.#excessPeriods = Math.floor(this.#excessPeriods / 2)
    this.#growthPeriods = length > startLength + noise ? this.#growthPeriods + 1 : 0
    this.#period = newPeriod(now, length)
  }
}
