// Splitting and retrying of batches.

import { BATCH_LIFETIME, Call } from './call.js'
import { HengeError } from './errors.js'
import { encodeText } from './wire.js'

/** @import { Client } from './client.js' */
/** @import { WireRecord } from './wire.js' */
/** @typedef {{line: WireRecord, text: string, result?: WireRecord | HengeError, isUndecided?: boolean}} Item */

// Nodes reject requests with more than 1,000 items or 16 MiB, and a character takes up to three bytes.
const MAX_ITEMS = 1000
const MAX_CHARACTERS = 5 << 20

/**
 * Runs the lines of a batch, and returns their results in the same order.
 * @param {Client} client
 * @param {string} path
 * @param {WireRecord[]} lines
 * @param {{signal?: AbortSignal}} [options]
 */
export async function runBatch(client, path, lines, { signal } = {}) {
  signal?.throwIfAborted()
  /** @type {Item[]} */
  const items = lines.map(line => ({ line, text: JSON.stringify(line) }))

  // Create all calls first, so that Client.close also ends those that have not begun.
  const requests = Array.from(splitBatch(items), part => {
    const lifetime = part.some(item => !('get' in item.line)) ? BATCH_LIFETIME : 0
    return { part, call: new Call(client, 'batch', { lifetime, signal }) }
  })

  /** @type {Map<string, HengeError>} By key. */
  const blocked = new Map()
  for (const { part, call } of requests) {
    for (const item of part) item.result = blocked.get(item.line.key_base64)
    const ready = part.filter(item => !item.result)
    if (ready.length === 0) continue

    call.resetRetries()
    await sendPart(call, path, ready)

    // The caller may resend an undecided write, which would undo any later item that had overtaken it.
    for (const { line, result, isUndecided } of ready) {
      if (isUndecided && !('get' in line)) blocked.set(line.key_base64, blockedError(/** @type {HengeError} */ (result)))
    }
  }
  return items.map(item => /** @type {WireRecord | HengeError} */ (item.result))
}

/**
 * Returns the result of an item that is not sent, because an earlier write of its key is undecided.
 * @param {HengeError} error
 */
function blockedError({ code, message, retryable, cause }) {
  const detail = `not sent, because an earlier item of this key has failed; resend both in order: ${message}`
  return new HengeError({ code, detail, retryable }, cause)
}

/**
 * Yields the items of each request. A request has at most one item per key, so that resending any of its items cannot
 * reorder those of a key.
 * @param {Item[]} items
 */
function* splitBatch(items) {
  const occurrences = new Map()
  /** @type {Item[][]} */
  const rounds = []
  for (const item of items) {
    const round = occurrences.get(item.line.key_base64) ?? 0
    occurrences.set(item.line.key_base64, round + 1)
    rounds[round] ??= []
    rounds[round].push(item)
  }

  for (const round of rounds) {
    let part = []
    let size = 0
    for (const item of round) {
      if (part.length > 0 && (part.length === MAX_ITEMS || size + item.text.length > MAX_CHARACTERS)) {
        yield part
        part = []
        size = 0
      }
      part.push(item)
      size += item.text.length
    }
    yield part
  }
}

/**
 * Sends one request, resends the items that have a retryable error, and sets every item's result. An item remains
 * undecided unless a node has completed it or rejected it for good.
 * @param {Call} call
 * @param {string} path
 * @param {Item[]} pending
 */
async function sendPart(call, path, pending) {
  for (;;) {
    const { received, requestError } = await attemptPart(call, path, pending)
    const failed = []
    for (const [n, item] of pending.entries()) {
      const result = received.get(n) ?? requestError
      item.result = result instanceof HengeError ? await call.finalError(result) : result
      item.isUndecided = result instanceof HengeError && (result.retryable || result === requestError)
      if (result instanceof HengeError && result.retryable) failed.push({ item, error: result })
    }
    if (failed.length === 0) return

    // If any item may have been stored, the next request must count as a retry.
    const worst = failed.find(({ error }) => error.outcome === 'unknown') ?? failed[0]
    try {
      await call.prepareRetry(worst.error)
    } catch {
      return // each item has its own error
    }
    pending = failed.map(({ item }) => item)
  }
}

/**
 * Sends items to one node. It returns the results in its response by position, and the error of the other items.
 * @param {Call} call
 * @param {string} path
 * @param {Item[]} items
 */
async function attemptPart(call, path, items) {
  const headers = { 'Content-Type': 'application/x-ndjson' }
  const body = encodeText(items.map(item => item.text).join('\n'))
  /** @type {Map<number, WireRecord | HengeError>} */
  const received = new Map()
  let requestError = call.nodeError('unreachable', 'the response was truncated')
  try {
    const response = await call.attempt(path, { method: 'POST', headers, body, items: items.length })
    for await (const record of call.records(response)) {
      const { n, problem, context } = record
      if (items[n]) received.set(n, problem ? new HengeError({ ...problem, context }) : record)
    }
  } catch (error) {
    if (!(error instanceof HengeError)) throw error
    requestError = error
  }
  return { received, requestError }
}
