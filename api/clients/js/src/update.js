// An optimistic read-modify-write. Times are in milliseconds.

import { MAX_AGE } from './call.js'
import { HengeError } from './errors.js'
import { checkSignal, sleepUntil, untilAborted } from './signals.js'
import { Member, UpdateGroup, needsOwnWrite } from './update_group.js'
import { Group, Place } from './update_queue.js'
import { encodeValue } from './values.js'
import { checkKey, encodeOption, percentEncode } from './wire.js'

/** @import { Client } from './client.js' */
/** @import { Entry, Key, ReadOptions, Sibling, UpdateOptions, WriteCallOptions } from './types.js' */
/** @import { Proposal } from './update_group.js' */

// This ends an update whose function always overwrites the key. Waiting for other updates takes no attempts.
const MAX_ATTEMPTS = 1000
// This bounds the conflicts that such an update causes for the others in its group.
const MAX_SHARED_ATTEMPTS = 4
// The backoff of an update grows by the duration of an attempt, but by at most this much per conflict.
const MAX_BACKOFF_STEP = 1000

// Registered symbols are the same in the package's ES modules and in its CommonJS build.

/** The function of an update returns this to skip the write. */
export const UNCHANGED = Symbol.for('henge.unchanged')

/** The function of an update returns this to delete the key. */
export const DELETE = Symbol.for('henge.delete')

/**
 * The requests and conversions of one key in one Bucket.
 * @typedef {object} KeyAccess
 * @property {string} bucket
 * @property {Key} key
 * @property {boolean} raw
 * @property {boolean} canMerge
 * @property {boolean} shareUpdates
 * @property {(options: ReadOptions, headers: Record<string, string>) => Promise<Entry>} read
 * @property {(method: string, options: WriteCallOptions, body?: Uint8Array<ArrayBuffer>) => Promise<unknown>} write
 * @property {(signal?: AbortSignal) => Promise<string>} readPolicy
 * @property {(siblings: Sibling[]) => unknown} resolve
 */

/** One call of Bucket.update. */
export class Update {
  #access
  #change
  #readOptions
  #writeOptions
  #signal
  #signals
  #place
  /** @type {Group | undefined} A slow update makes its further attempts in it, outside the queue. */
  #lateGroup

  /**
   * Joins the key's queue. The caller must call run.
   * @param {Client} client
   * @param {KeyAccess} access
   * @param {(value: any) => unknown} change
   * @param {UpdateOptions} options
   */
  constructor(client, access, change, { signal, r, w, strict, ...given }) {
    checkSignal(signal)
    const name = `${access.bucket}/${percentEncode(checkKey(access.key))}`
    const attributes = Object.fromEntries(Object.entries(given).map(([option, value]) => [option, encodeOption(option, value)]))
    if (attributes.meta) attributes.meta = { ...attributes.meta } // it must stay equal to that of the others in a group

    this.#access = access
    this.#change = change
    this.#readOptions = { signal, r, strict }
    this.#writeOptions = { w, strict, ...attributes }
    this.#signal = signal
    this.#signals = signal ? [signal, client.closed] : [client.closed]

    const meta = attributes.meta && new URLSearchParams(attributes.meta)
    const isAlone = !access.shareUpdates
    const { raw, canMerge } = access
    const options = JSON.stringify(Object.entries({ raw, canMerge, isAlone, r, ...this.#writeOptions, meta }).map(String))
    this.#place = new Place(client.updates, name, { options, canCancel: Boolean(signal), isAlone })
  }

  /** @returns {Promise<any>} */
  async run() {
    try {
      for (let attempts = 1; attempts <= MAX_ATTEMPTS; attempts++) {
        const attemptBegan = performance.now()
        const result = await this.#attempt()
        if (result !== 'retry') {
          if ('error' in result) throw result.error
          return result.value
        }
        if (attempts === MAX_SHARED_ATTEMPTS) this.#place.isAlone = true

        // Slow functions run concurrently, and two that update each other's keys would conflict forever.
        if (this.#lateGroup && attempts > 1) {
          const step = Math.min(performance.now() - attemptBegan, MAX_BACKOFF_STEP)
          await sleepUntil(performance.now() + Math.random() * attempts * step, this.#signals)
        }
      }
    } finally {
      this.#place.leave({ hasGivenUp: Boolean(this.#signal?.aborted) })
    }
    throw this.#error({ code: 'precondition_failed' }, 'too many concurrent writes')
  }

  /** Waits for a turn, and runs the function once. */
  async #attempt() {
    const turn = this.#lateGroup ?? await this.#place.wait(this.#signals)
    if (turn instanceof Member) {
      const proposal = await this.#propose(turn.siblings)
      turn.propose(proposal)
      return this.#awaitResult(turn, proposal)
    }

    if (turn instanceof Group) return this.#lead(turn)
    if (!(turn instanceof HengeError)) throw this.#endedError('none')
    throw this.#error({ ...turn.problem, outcome: 'none' }, `waiting for other updates of the key: ${turn.message}`, turn.cause)
  }

  /** @param {Group} group */
  async #lead(group) {
    const { entry, readError } = await this.#read(group)
    const updates = new UpdateGroup(this.#access, group, entry, this.#writeOptions)
    const mayShare = group.candidate() && await updates.canPredictValue(this.#signal)

    const member = new Member(this.#place, entry.siblings)
    const proposal = await group.run(() => this.#propose(entry.siblings, readError))
    if (this.#hasEnded && !proposal.change) return proposal.result
    if (group.isLate) this.#lateGroup = group
    updates.add(member, proposal)

    if (mayShare && !needsOwnWrite(proposal) && group.candidate()) {
      group.detach()
      updates.runShared() // reports to the members
      return this.#awaitResult(member, proposal)
    }
    await updates.commit(this.#signal)
    return member.decided
  }

  /**
   * Reads the key once it is the update's turn among those of all clients. Without a reachable replica, it returns an
   * absent entry together with the error. A put can then proceed, because it either becomes a sibling or fails for lack
   * of a majority.
   * @param {Group} group
   * @returns {Promise<{entry: Entry, readError?: HengeError}>}
   */
  async #read(group) {
    while (!this.#hasEnded) {
      const age = Math.min(1 + Math.floor(performance.now() - this.#place.arrivedAt), MAX_AGE)
      group.beginRead()
      try {
        return { entry: await this.#access.read(this.#readOptions, { 'Read-Intent': 'update', 'Update-Age': String(age) }) }
      } catch (error) {
        if (!(error instanceof HengeError)) throw error
        if (error.code === 'no_replica') {
          const entry = { key: this.#access.key, siblings: [], context: error.problem.context, etag: '', value: null }
          return { entry, readError: error }
        }
        if (error.retryable) group.recordFailure(error)
        if (error.code !== 'contended') throw error // the node has held the read for a while, so we need no backoff
      }
    }
    throw this.#endedError('none')
  }

  /**
   * Calls the function with a value of its own, and encodes the result.
   * @param {Sibling[]} siblings
   * @param {HengeError} [readError]
   * @returns {Promise<Proposal>}
   */
  async #propose(siblings, readError) {
    const { raw, resolve } = this.#access
    const change = this.#change // which must not receive this
    const decode = () => resolve(raw ? siblings.map(sibling => ({ ...sibling, data: sibling.data.slice() })) : siblings)
    try {
      if (this.#hasEnded) throw this.#endedError('none')
      const value = await change(await decode())
      if (value === UNCHANGED || (value === DELETE && siblings.length === 0)) {
        if (readError) throw readError
        return { result: { value: await decode() } } // the function may have edited its argument
      }

      if (this.#hasEnded) throw this.#endedError('none')
      if (value === DELETE) return { result: { value: null }, change: 'delete' }
      return { result: { value }, change: encodeValue(value, { raw, sources: siblings.map(({ data }) => data) }) }
    } catch (error) {
      // An exception such as "sold out" may result only from the value that the read has missed.
      return { result: { error: readError && !this.#hasEnded ? readError : error } }
    }
  }

  /**
   * @param {Member} member
   * @param {Proposal} proposal
   */
  async #awaitResult(member, { change }) {
    const result = await untilAborted(member.decided, this.#signals)
    if (!result) throw this.#endedError(change ? 'unknown' : 'none')
    return result
  }

  get #hasEnded() {
    return this.#signals.some(signal => signal.aborted)
  }

  /** @param {'none' | 'unknown'} outcome */
  #endedError(outcome) {
    if (!this.#signal?.aborted) return this.#error({ code: 'closed', outcome }, 'the client was closed')
    const { reason } = this.#signal
    return outcome === 'none' ? reason : this.#error({ code: 'aborted', outcome }, 'the call was aborted', reason)
  }

  /**
   * @param {Record<string, unknown>} problem
   * @param {string} detail
   * @param {unknown} [cause]
   */
  #error(problem, detail, cause) {
    return new HengeError({ ...problem, detail: `update "${this.#access.key}": ${detail}` }, cause)
  }
}
