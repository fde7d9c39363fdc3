// Requests to the node that serves the page. Their paths are relative to the page's, so that the console works under a path prefix.
'use strict'

const inDev = document.documentElement.hasAttribute('data-dev') // the console is served by henge dev

// baseURL ends in a slash even if the page's address does not, as in /henge.
const baseURL = location.origin + location.pathname.replace(/\/?$/, '/')

// RequestError is an expected failure, as opposed to a bug. It has no status if no response has arrived.
class RequestError extends Error {
  constructor(message, status) {
    super(message)
    this.status = status
  }
}

// UnreachableError means that the connection to the server of the page has failed.
class UnreachableError extends RequestError {}

function throwUnreachable(error) {
  if (error.name === 'TimeoutError') throw new RequestError('the request has timed out')
  throw new UnreachableError(`${inDev ? 'henge dev' : 'the node'} is not responding`)
}

// describeProblem words a problem document. The detail of a quorum failure is for programmers: it has the error of each
// connection, and advises options that the console cannot set.
function describeProblem(problem) {
  if (problem.code !== 'quorum') return problem.detail ?? problem.error

  const silent = (problem.replicas ?? []).filter(r => ['down', 'unreachable', 'timeout', 'pending'].includes(r.result))
  const names = [...new Set(silent.map(r => r.name ?? r.node))].sort()
  return `too few replicas are available${names.length ? `, because ${joinWords(names)} did not respond` : ''}.`
}

// apiFetch sends a request with the user's token, and throws a RequestError unless it succeeds.
async function apiFetch(path, { timeout = 4000, ...options } = {}) {
  const headers = { ...options.headers }
  if (token) headers.Authorization = 'Bearer ' + token
  if (path.startsWith('dev/')) headers['Henge-Dev'] = '1'

  const request = { cache: 'no-store', redirect: 'manual', signal: AbortSignal.timeout(timeout), ...options, headers }
  const response = await fetch(baseURL + path, request).catch(throwUnreachable)
  if (response.ok) return response

  if (response.status === 401) requireToken(path)
  const problem = await response.json().catch(() => ({}))
  throw new RequestError(describeProblem(problem) ?? 'HTTP ' + response.status, response.status)
}

async function fetchJSON(path, options) {
  const response = await apiFetch(path, options)
  return response.json().catch(throwUnreachable)
}

// The API sends a key as key if it is valid UTF-8, and otherwise as key_base64.
const keyLabel = k => exactText(k.key ?? k.key_base64 + ' (base64)')
const keyPath = k => k.key == null ? hexBytes(decodeBase64(k.key_base64)).map(hex => '%' + hex).join('') : encodeURIComponent(k.key)
const bucketPath = bucket => 'v1/buckets/' + encodeURIComponent(bucket) + '/'
const decodeBase64 = text => Uint8Array.from(atob(text), c => c.charCodeAt(0))
const hexBytes = bytes => Array.from(bytes, b => b.toString(16).padStart(2, '0'))

// Poller keeps a part of the page current, or says that it is not. It passes the results of load to show. After a failure,
// it keeps the last result on the screen, with its time, in the elements errorIDs. If there is none, it calls show(null).
class Poller {
  #options
  #lastRun = 0
  #dueAt = 0
  #updatedAt = null

  constructor(options) {
    this.#options = options
  }

  // hasFailed reports whether the latest request has failed.
  get hasFailed() {
    return $(this.#options.errorIDs[0]).hasChildNodes()
  }

  // poll loads the data if the interval has passed since the last response.
  poll() {
    if (performance.now() >= this.#dueAt) this.#run()
  }

  // restart loads other data at once, and discards the response to any earlier request.
  restart() {
    this.#updatedAt = null
    this.#showError('')
    this.#run()
  }

  async #run() {
    const { load, show, interval } = this.#options
    const run = ++this.#lastRun
    this.#dueAt = Infinity
    try {
      const result = await load()
      if (run !== this.#lastRun) return
      this.#dueAt = performance.now() + interval
      this.#updatedAt = new Date()
      this.#showError('')
      show(result)
    } catch (error) {
      if (!(error instanceof RequestError)) throw error
      if (run === this.#lastRun) this.#fail(error)
    }
  }

  #fail(error) {
    // A rejected request is not repeated, because each denial is written to the audit log.
    const isRejected = [400, 401, 403].includes(error.status)
    if (!isRejected) this.#dueAt = performance.now() + this.#options.interval
    if (isRejected || error.status === 404) this.#updatedAt = null

    if (this.#updatedAt) {
      this.#showError(`Not updated since ${formatTime(this.#updatedAt)}: ${error.message}`)
      return
    }
    this.#showError(`Cannot ${this.#options.action}: ${error.message}`)
    this.#options.show(null)
  }

  #showError(text) {
    for (const id of this.#options.errorIDs) setChildren($(id), text ? printable(text) : null)
  }
}
