// Waiting for AbortSignals that many calls share.

// A longer delay overflows, and the timer fires at once.
const MAX_TIMER_DELAY = 2 ** 31 - 1

/** @type {WeakMap<AbortSignal, Set<() => void>>} */
const callbacksBySignal = new WeakMap()

/** @param {AbortSignal} [signal] */
export function checkSignal(signal) {
  if (signal != null && typeof signal.throwIfAborted !== 'function') throw new TypeError('signal is not an AbortSignal')
}

/**
 * Calls back when any of the signals aborts, or at once if one has, and returns a function that unsubscribes. Each
 * signal gets a single listener, because Node.js warns about more than ten, and adds them in linear time.
 * @param {AbortSignal[]} signals
 * @param {() => void} callback
 */
export function onAbort(signals, callback) {
  for (const signal of signals) {
    if (!callbacksBySignal.has(signal)) {
      callbacksBySignal.set(signal, new Set())
      signal.addEventListener('abort', runCallbacks)
    }
    callbacksBySignal.get(signal)?.add(callback)
  }

  if (signals.some(signal => signal.aborted)) callback()
  return () => signals.forEach(signal => callbacksBySignal.get(signal)?.delete(callback))
}

/** @this {AbortSignal} */
function runCallbacks() {
  callbacksBySignal.get(this)?.forEach(callback => callback())
}

/**
 * Waits until a time on the monotonic clock, or until a signal aborts.
 * @param {number} time
 * @param {AbortSignal[]} signals
 */
export async function sleepUntil(time, signals) {
  // Timers can fire early.
  while (performance.now() < time && !signals.some(signal => signal.aborted)) {
    await new Promise(resolve => {
      const wake = () => {
        clearTimeout(timer)
        unsubscribe()
        resolve(undefined)
      }
      const timeLeft = Math.max(time - performance.now(), 0) // Node.js warns about a negative delay
      const timer = setTimeout(wake, Math.min(timeLeft, MAX_TIMER_DELAY))
      const unsubscribe = onAbort(signals, wake)
    })
  }
}

/**
 * Returns the result of a promise, or nothing if a signal aborts first.
 * @template T
 * @param {Promise<T>} promise
 * @param {AbortSignal[]} signals
 * @returns {Promise<T | undefined>}
 */
export function untilAborted(promise, signals) {
  let unsubscribe = () => {}
  const aborted = new Promise(resolve => { unsubscribe = onAbort(signals, () => resolve(undefined)) })
  return Promise.race([promise, aborted]).finally(unsubscribe)
}
