// Discards the idle connections of fetch, which has no API for that. Times are in milliseconds.

// Node.js closes a connection after four idle seconds, unless a proxy asks for more.
const DEFAULT_IDLE_TIME = 4000
const MAX_IDLE_TIME = 10_000

/**
 * Returns the dispatcher of Node.js's fetch, which the application may have replaced, for a version of its interface.
 * @param {number} version
 */
const globalDispatcher = version => Reflect.get(globalThis, Symbol.for(`undici.globalDispatcher.${version}`))

const HTTP1_DISPATCHER = {
  /**
   * @param {object} options
   * @param {object} handler It has the older interface if a library has replaced the global fetch with an older one.
   */
  dispatch: (options, handler) => globalDispatcher('onRequestStart' in handler ? 2 : 1).dispatch({ ...options, allowH2: false }, handler),

  get isMockActive() {
    return globalDispatcher(2).isMockActive
  },
}

/**
 * Keeps the fetch of Node.js from using HTTP/2 with a proxy that offers it. Aborting a request would close only its stream,
 * so all retries would use the same dead connection for up to two minutes.
 * @param {RequestInit} [init]
 */
export const withoutHTTP2 = init => globalDispatcher(2) ? { ...init, dispatcher: HTTP1_DISPATCHER } : init

/**
 * Estimates the connections to one URL. After a change of network they are all dead, and fetch would give the next of
 * them to each retry.
 */
export class Connections {
  reading = 0 // responses whose body has not ended
  #open = 0
  #busy = 0
  #allBusyAt = -Infinity
  #respondedAt = -Infinity

  /** Whether a request may find a connection that an earlier one has left open. */
  get mayBeOpen() {
    return performance.now() - this.#respondedAt < DEFAULT_IDLE_TIME
  }

  /**
   * Counts a request until the header of its response arrives.
   * @param {Promise<Response>} request
   */
  async track(request) {
    // The connections of an earlier burst have expired, unless another burst has needed them since.
    this.#busy++
    if (this.#busy >= this.#open || performance.now() - this.#allBusyAt > MAX_IDLE_TIME) {
      this.#open = this.#busy
      this.#allBusyAt = performance.now()
    }

    try {
      const response = await request
      this.#respondedAt = performance.now()
      return response
    } catch (error) {
      this.#open--
      throw error
    } finally {
      this.#busy--
    }
  }

  /**
   * Occupies each idle connection with a ping, unless the node has responded since the given time. Other requests then
   * open new connections, and the timeout of a ping closes its connection. Every ping stands for an earlier request, so
   * a node that stays silent receives no more of them.
   * @param {number} since
   * @param {() => void} ping
   */
  checkIdle(since, ping) {
    if (this.#respondedAt >= since || since - this.#respondedAt > MAX_IDLE_TIME) return
    for (; this.#open > this.#busy; this.#open--) ping()
  }
}
