// Failover and retries, as specified in docs/http.md. Times are in milliseconds.

import { HengeError } from './errors.js'
import { onAbort, sleepUntil } from './signals.js'
import { decodeText } from './wire.js'

/** @import { Client } from './client.js' */
/** @import { WireRecord } from './wire.js' */
/** @typedef {{method?: string, headers?: Record<string, string>, body?: Uint8Array<ArrayBuffer>}} RequestOptions */

// A healthy node may wait 750 ms for a silent coordinator before it fails over.
const RESPONSE_TIMEOUT = 900
// Listings and feeds send a heartbeat every two seconds.
const STREAM_TIMEOUT = 3000
// The window is the time until an attempt's deadline. It is short because a crash delays writes in flight that long.
export const WRITE_WINDOW = 150
export const BATCH_WINDOW = 500
const MAX_WINDOW = 60_000
// Windows and response timeouts allow for an upload at this rate.
const BYTES_PER_MS = (4 << 20) / 1000
// Clocks drift apart, so a sample of the cluster time loses precision with age.
const MAX_CLOCK_AGE = 600_000
const MAX_CLOCK_DRIFT = 0.001
const CLOCK_PRECISION = 2
const INITIAL_BACKOFF = 20
const MAX_BACKOFF = 1000
// Allows for 64 MiB of siblings in base64, plus their metadata.
const MAX_RECORD_BYTES = 96 << 20
// The codes of Node.js for failures that precede the request. Browsers do not reveal the cause of a failure.
const NOT_SENT = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN)$/
const BAD_CERTIFICATE = /CERT|UNABLE_TO_VERIFY/
// After these errors another node may succeed, but waiting is unlikely to help.
const ONCE_PER_NODE = ['no_replica', 'bad_certificate']

/**
 * @typedef {object} CallOptions
 * @property {number} [window]
 * @property {boolean} [isStream]
 * @property {AbortSignal} [signal] Ends the call with the signal's reason, unless a write may have been stored.
 * @property {string} [idempotencyKey] Links the call to earlier ones with the same name and key.
 * @property {number} [retryAge] The time since an earlier call that this client does not know.
 * @property {number} [timeout] Replaces the client's timeout.
 * @property {number} [wait] How long the node may hold the request on purpose.
 */

/**
 * The retry state of one request, which is a write if it has a window. Attempts are sequential: the caller runs
 * attempt, reads the response, and passes any error to prepareRetry.
 */
export class Call {
  #client
  #name
  #window
  #isStream
  #node
  #timeout
  #wait
  #signal
  #closed
  #signals
  #history
  #end = 0
  #responseTimeout = 0
  #backoff = 0
  #failures = 0
  #retryAfter = 0
  #mayBeStored = false
  #attemptExpiry = 0 // when the last attempt can no longer be applied; 0 if it had no deadline
  #controller = new AbortController()

  /**
   * @param {Client} client
   * @param {string} name
   * @param {CallOptions} [options]
   */
  constructor(client, name, { window = 0, isStream = false, signal, idempotencyKey, retryAge, timeout, wait = 0 } = {}) {
    if (signal != null && typeof signal.throwIfAborted !== 'function') throw new TypeError('signal is not an AbortSignal')

    this.#client = client
    this.#name = name
    this.#window = window
    this.#isStream = isStream
    this.#node = client.pickNode()
    this.#timeout = (timeout ?? client.timeout) + wait
    this.#wait = wait
    this.#signal = signal
    this.#closed = client.closed
    this.#signals = signal ? [signal, client.closed] : [client.closed]
    this.resetRetries()

    this.#history = client.histories.join(name, idempotencyKey)
    this.#mayBeStored = this.#history.calls > 1 || retryAge != null
    if (retryAge != null) this.#history.start = Math.min(this.#history.start, performance.now() - retryAge)
  }

  /** Whether Client.close has ended the call. */
  get isClosed() {
    return this.#closed.aborted
  }

  /** Forgets earlier failures. The timeout of a stream starts only at its next failure. */
  resetRetries() {
    this.#end = this.#isStream ? Infinity : performance.now() + this.#timeout
    this.#responseTimeout = this.#isStream ? STREAM_TIMEOUT : RESPONSE_TIMEOUT
    this.#backoff = INITIAL_BACKOFF
    this.#failures = 0
  }

  /** Makes the call retry for as long as the errors are retryable. */
  disableTimeout() {
    this.#timeout = this.#end = Infinity
  }

  abortAttempt() {
    this.#controller.abort()
  }

  /**
   * Sends a request until it succeeds, and returns the response with its body.
   * @param {string} path
   * @param {RequestOptions} request
   */
  async send(path, request) {
    await sleepUntil(this.#history.liveUntil, this.#signals) // an aborted call may have left an attempt in flight
    for (;;) {
      try {
        const response = await this.attempt(path, request)
        return { response, body: await this.#readBody(response) }
      } catch (error) {
        await this.prepareRetry(error)
      }
    }
  }

  /**
   * Sends a request to one node, and returns its response if it is successful.
   * @param {string} path
   * @param {RequestOptions} [request]
   */
  async attempt(path, { method, headers, body } = {}) {
    this.#throwIfEnded('none')
    const sentAt = performance.now()
    const uploadTime = (body?.length ?? 0) / BYTES_PER_MS
    this.#controller = new AbortController()
    this.#retryAfter = 0

    const pending = this.#client.fetch(this.#node.url + path, {
      method,
      headers: new Headers({ 'Accept-Encoding': 'identity', ...headers, ...this.#writeHeaders(uploadTime) }),
      body,
      cache: 'no-store',
      redirect: 'manual',
      signal: this.#controller.signal,
    })
    const response = await this.#receive(pending, uploadTime + this.#wait)

    this.#recordResponse(response.headers, sentAt)
    await this.#checkStatus(response)
    this.#node.avoidUntil = 0
    return response
  }

  /**
   * Yields the complete lines of an NDJSON response. A heartbeat is an empty record.
   * @param {Response} response
   */
  async *records(response) {
    const decoder = new TextDecoder()
    let line = ''
    for await (const chunk of this.#readChunks(response)) {
      const endings = decoder.decode(chunk, { stream: true }).split('\n')
      const rest = endings.pop()
      for (const ending of endings) {
        this.#throwIfEnded('unknown')
        yield this.parse(line + ending || '{}')
        line = ''
      }
      line += rest
      this.#checkSize(line.length)
    }
  }

  /**
   * Parses a JSON object from a response.
   * @param {string} text
   * @returns {WireRecord}
   */
  parse(text) {
    try {
      return { ...JSON.parse(text) }
    } catch (cause) {
      throw this.nodeError('bad_response', 'the response is not JSON', { cause })
    }
  }

  /**
   * Waits until the next attempt may start and selects its node, or throws the call's error.
   * @param {unknown} error
   */
  async prepareRetry(error) {
    if (!(error instanceof HengeError)) throw error
    this.#end = Math.min(this.#end, performance.now() + this.#timeout)
    const finalError = await this.finalError(error)
    this.#mayBeStored = finalError.outcome === 'unknown'
    const isExhausted = ONCE_PER_NODE.includes(error.code) && this.#failures + 1 >= this.#client.nodes.length
    if (!error.retryable || isExhausted) throw this.#giveUp(finalError)

    // An expired attempt shows that the node is healthy. Without a deadline, it only fetched the time.
    const isExpired = error.code === 'attempt_expired'
    if (!isExpired) this.#node.avoid()
    else if (this.#attemptExpiry) this.#window = Math.min(4 * this.#window, MAX_WINDOW)

    // Back off only once every node has had an attempt.
    this.#failures++
    let retryAt = performance.now()
    if (this.#failures > this.#client.nodes.length) {
      retryAt += Math.max(this.#backoff * (1 + Math.random()) / 2, this.#retryAfter)
      this.#backoff = Math.min(2 * this.#backoff, MAX_BACKOFF)
    }
    if (retryAt + CLOCK_PRECISION >= this.#end) throw this.#giveUp(finalError)
    await sleepUntil(retryAt, this.#signals)

    if (!isExpired) this.#node = this.#client.pickNode()
  }

  /**
   * Returns the error with the outcome of all attempts, after waiting until none of them can still be applied.
   * @param {HengeError} error
   */
  async finalError(error) {
    if (error.outcome === 'unknown') await sleepUntil(this.#attemptExpiry, this.#signals)

    const isUnknown = error.outcome === 'unknown' || (this.#mayBeStored && !error.problem.final)
    const outcome = this.#window && isUnknown ? 'unknown' : 'none'
    return new HengeError({ ...error.problem, outcome, detail: `${this.#name}: ${error.message}` }, error.cause)
  }

  /**
   * Returns the error of an attempt that received no problem document.
   * @param {string} code
   * @param {string} detail
   * @param {{outcome?: string, retryable?: boolean, cause?: unknown}} [options]
   */
  nodeError(code, detail, { outcome = 'unknown', retryable = true, cause } = {}) {
    return new HengeError({ code, detail: `${this.#node.url}: ${detail}`, outcome, retryable }, cause)
  }

  /** @param {HengeError} error */
  #giveUp(error) {
    if (error.outcome === 'unknown') return error
    this.#history.calls--
    return this.#signal?.aborted ? this.#signal.reason : error
  }

  /** @param {string} outcome */
  #throwIfEnded(outcome) {
    if (this.#signal?.aborted) {
      throw new HengeError({ code: 'aborted', detail: 'the call was aborted', outcome }, this.#signal.reason)
    }
    if (this.isClosed) throw new HengeError({ code: 'closed', detail: 'the client was closed', outcome })
  }

  /**
   * Chooses the deadline of a write's next attempt, and returns the headers that are specific to that attempt.
   * @param {number} uploadTime
   */
  #writeHeaders(uploadTime) {
    if (!this.#window) return {}

    const { clusterTime, receivedAt } = this.#node.clock
    const now = performance.now()
    const age = now - receivedAt
    /** @type {Record<string, string>} */
    const headers = { 'Attempt-Deadline': '0' } // makes the node respond with the time instead of writing
    this.#attemptExpiry = 0
    if (age < MAX_CLOCK_AGE) {
      const window = Math.min(this.#window + uploadTime + 2 * this.#node.minLatency, this.#end - now)
      headers['Attempt-Deadline'] = String(Math.floor(clusterTime + age + window))
      this.#attemptExpiry = now + window + CLOCK_PRECISION + age * MAX_CLOCK_DRIFT
      this.#history.liveUntil = this.#attemptExpiry
    }

    const retryAge = this.#history.recordAttempt(age < MAX_CLOCK_AGE ? clusterTime + age : undefined)
    if (this.#mayBeStored) headers['Retry-Age'] = String(Math.ceil(retryAge))
    return headers
  }

  /**
   * Waits for the next part of a response. After a timeout, the next attempt waits longer in case all nodes are slow.
   * @template T
   * @param {Promise<T>} pending
   */
  async #receive(pending, uploadTime = 0) {
    const timeLeft = this.#isStream ? Infinity : Math.max(this.#end - performance.now(), 0)
    const timer = setTimeout(() => this.abortAttempt(), Math.min(this.#responseTimeout + uploadTime, timeLeft))
    const unsubscribe = onAbort(this.#signals, () => this.abortAttempt())
    try {
      return await pending
    } catch (/** @type {any} */ error) {
      this.#throwIfEnded('unknown')
      if (this.#controller.signal.aborted) {
        this.#responseTimeout = Math.min(2 * this.#responseTimeout, MAX_WINDOW)
        throw this.nodeError('timeout', 'no response in time')
      }

      const cause = error.cause ?? error
      if (BAD_CERTIFICATE.test(cause.code)) {
        const detail = `${cause.message}; check the host name, and that NODE_EXTRA_CA_CERTS has the output of "henge ca"`
        throw this.nodeError('bad_certificate', detail, { outcome: 'none', cause })
      }
      const outcome = NOT_SENT.test(cause.code) ? 'none' : 'unknown'
      throw this.nodeError('unreachable', cause.message || cause.code, { outcome, cause })
    } finally {
      clearTimeout(timer)
      unsubscribe()
    }
  }

  /**
   * @param {Headers} headers
   * @param {number} sentAt
   */
  #recordResponse(headers, sentAt) {
    const receivedAt = performance.now()
    this.#node.minLatency = Math.min(this.#node.minLatency, receivedAt - sentAt)
    const clusterTime = Number(headers.get('Henge-Time'))
    if (clusterTime) this.#node.clock = { clusterTime, receivedAt }
    this.#retryAfter = 1000 * Number(headers.get('Retry-After')) || 0

    // From now on, the nodes of other clusters reject this client's requests.
    this.#client.clusterID ||= headers.get('Henge-Cluster') ?? ''
  }

  /** @param {Response} response */
  async #checkStatus(response) {
    const { headers, status } = response
    const code = headers.get('Henge-Problem')
    if (code) {
      const problem = this.parse(decodeText(await this.#readBody(response)))
      if (!problem.retryable) this.#node.avoidUntil = 0 // a 404 or 412 also shows that the node has recovered
      throw new HengeError({ ...problem, code, context: headers.get('Henge-Context') ?? undefined })
    }

    const isFromNode = headers.has('Henge-Cluster') || headers.has('Henge-Acks')
    if (status > 300 || !isFromNode) {
      this.abortAttempt()
      const isRejection = [400, 401, 403, 413, 431].includes(status) // another attempt would fare no better
      const detail = `status ${status} from a proxy or a server other than Henge`
      throw this.nodeError('bad_response', detail, isRejection ? { outcome: 'none', retryable: false } : {})
    }
  }

  /** @param {Response} response */
  async *#readChunks(response) {
    if (!response.body) return
    const reader = response.body.getReader()
    let part
    try {
      for (;;) {
        part = await this.#receive(reader.read())
        if (part.done) return
        yield part.value
      }
    } finally {
      if (!part?.done) this.abortAttempt()
    }
  }

  /** @param {Response} response */
  async #readBody(response) {
    const chunks = []
    let size = 0
    for await (const chunk of this.#readChunks(response)) {
      chunks.push({ chunk, offset: size })
      size += chunk.length
      this.#checkSize(size)
    }

    const body = new Uint8Array(size)
    for (const { chunk, offset } of chunks) body.set(chunk, offset)
    return body
  }

  /** @param {number} size */
  #checkSize(size) {
    if (size > MAX_RECORD_BYTES) {
      throw this.nodeError('bad_response', `the response exceeds ${MAX_RECORD_BYTES} bytes`, { retryable: false })
    }
  }
}
