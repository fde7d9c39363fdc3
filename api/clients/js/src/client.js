// The nodes of a cluster, and what is known about each.

import { WriteHistories } from './history.js'

/** @import { ClientOptions } from './types.js' */

// A node that stays unresponsive delays one call in each such interval.
const AVOID_MS = 5000

/** The state of one URL. Times are in milliseconds, on the monotonic clock unless noted. */
export class Node {
  avoidUntil = 0 // 0 unless the last attempt failed
  minLatency = Infinity
  clock = { clusterTime: 0, receivedAt: -Infinity }

  /** @param {string} url */
  constructor(url) {
    // A page can use a path on its own origin.
    if (/[\s,@?#]/.test(url) || !/^https?:$/.test(new URL(url, globalThis.location?.href).protocol)) {
      throw new TypeError('invalid node URL: want a URL such as http://127.0.0.1:7420, or an array of them')
    }
    this.url = url.replace(/\/$/, '')
  }

  avoid() {
    this.avoidUntil = performance.now() + AVOID_MS
  }
}

/** The nodes of one cluster, which buckets can share. Its members other than close are internal to the package. */
export class Client {
  histories = new WriteHistories()
  #closer = new AbortController()

  /**
   * @param {string | string[]} urls
   * @param {ClientOptions} [options]
   */
  constructor(urls, { token, timeout = 10_000, fetch = globalThis.fetch, ...unknown } = {}) {
    if (Object.keys(unknown).length > 0) throw new TypeError(`unknown options: ${Object.keys(unknown)}`)
    if (token && !/^[!-~]+$/.test(token.trim())) {
      throw new TypeError('invalid token: it contains spaces, control characters or non-ASCII characters')
    }
    if (!Number.isFinite(timeout) || timeout <= 0) {
      throw new TypeError(`invalid timeout ${timeout}: want a positive number of milliseconds`)
    }

    this.nodes = [urls].flat().map(url => new Node(String(url)))
    if (this.nodes.length === 0) throw new TypeError('invalid node URLs: the array is empty')
    this.timeout = timeout
    this.clusterID = ''

    // The closure keeps the token out of the output of console.log.
    /** @type {(url: string, init: RequestInit & {headers: Headers}) => Promise<Response>} */
    this.fetch = (url, init) => {
      if (token) init.headers.set('Authorization', `Bearer ${token.trim()}`)
      if (this.clusterID) init.headers.set('Henge-Cluster', this.clusterID)
      return fetch(url, init)
    }
  }

  /** Ends all feeds, and fails the calls in flight with the code "closed". A later call works as usual. */
  close() {
    const closer = this.#closer
    this.#closer = new AbortController()
    closer.abort()
  }

  /** A signal that the next close aborts. */
  get closed() {
    return this.#closer.signal
  }

  /** Returns the next healthy node in round-robin order, or else the one that failed longest ago. */
  pickNode() {
    const now = performance.now()
    const [node] = this.nodes.toSorted((a, b) => Math.max(a.avoidUntil, now) - Math.max(b.avoidUntil, now))
    this.nodes = [...this.nodes.filter(other => other !== node), node]
    if (node.avoidUntil) node.avoid() // until this probe succeeds
    return node
  }
}
