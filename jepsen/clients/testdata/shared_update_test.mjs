// Updates that share their writes. The argument is the URL of a node.

import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import process from 'node:process'
import test from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Bucket, Client, DELETE, HengeError, UNCHANGED } from 'henge-client'

const MAX_VALUE_BYTES = 100
const url = process.argv[2]

const append = item => items => [...items ?? [], item]
const decline = items => { throw new Error(`declined ${items.splice(0).join('')}`) } // no other caller may notice the edit
const problem = (code, fields) => Response.json({ final: true, ...fields }, { status: 409, headers: { 'Henge-Problem': code } })
const describe = value => (Array.isArray(value) ? value : Object.keys(value ?? {})).join('')

// A pause of this process must not split a group, so the clock advances only between turns of the event loop.
const realNow = performance.now.bind(performance)
let frozenNow
performance.now = () => {
  if (frozenNow === undefined) globalThis.setImmediate(() => { frozenNow = undefined })
  return frozenNow ??= realNow()
}

/** Stores an initial value. Each function in beforeWrite can replace the response to one write. */
async function openKey(key, { initial = [], name = 'shared-lists', settings = { linearizable: true }, ...options } = {}) {
  const writes = []
  const beforeWrite = []
  const recordWrites = async (target, request) => {
    if (!request.method || !target.includes('/keys/')) return fetch(target, request)
    if (request.body?.length > MAX_VALUE_BYTES) return problem('too_large')
    const response = await beforeWrite.pop()?.() ?? await fetch(target, request)
    if (response.ok) writes.push(describe(JSON.parse(new TextDecoder().decode(request.body) || '[]')))
    return response
  }
  const bucket = await new Bucket(new Client(url, { fetch: recordWrites, timeout: 25_000 }), name, options).create(settings)
  await bucket.put(key, initial, { ttl: '1h' })
  writes.length = 0

  // Each change is a function, or a function and its options.
  const update = change => bucket.update(key, ...[change].flat())
    .then(describe, error => error instanceof HengeError ? `${error.code} ${error.outcome}` : error.message)
  return { bucket, writes, beforeWrite, runGroup: (...changes) => Promise.all(changes.map(update)) }
}

test('callers see each other, and keep the expiry', async ({ name }) => {
  const { bucket, writes, runGroup } = await openKey(name)
  const { expiresAt } = (await bucket.read(name)).siblings[0]
  assert.deepEqual(await runGroup(append('a'), decline, () => UNCHANGED, append('b')), ['a', 'declined a', 'a', 'ab'])
  assert.deepEqual(writes, ['ab'])
  assert.equal((await bucket.read(name)).siblings[0].expiresAt, expiresAt)
})

test('each function has its own bytes and asynchronous context', async ({ name }) => {
  const { bucket, writes } = await openKey(name, { raw: true })
  const storage = new AsyncLocalStorage()
  await Promise.all(['["a"]', UNCHANGED].map(result => storage.run(result, () => bucket.update(name, bytes => {
    bytes.fill(0)
    assert.equal(storage.getStore(), result)
    return result
  }))))
  assert.deepEqual(writes, ['a'])
})

test('all functions run again after a conflict', async ({ name }) => {
  const { writes, beforeWrite, runGroup } = await openKey(name)
  const items = ['a', 'lost']
  beforeWrite.push(() => problem('precondition_failed'))
  assert.deepEqual(await runGroup(() => [items.pop()], decline, append('b')), ['a', 'declined a', 'ab'])
  assert.deepEqual(writes, ['ab'])
})

test('a failed function runs again after an unknown outcome', async ({ name }) => {
  const { beforeWrite, runGroup } = await openKey(name)
  beforeWrite.push(() => problem('write_conflict', { outcome: 'unknown' }))
  assert.deepEqual(await runGroup(append('a'), decline, append('b')), ['write_conflict unknown', 'declined ', 'write_conflict unknown'])
})

test('an abort does not end the write', async ({ name }) => {
  const { beforeWrite, runGroup } = await openKey(name)
  const controller = new AbortController()
  const { signal } = controller
  beforeWrite.push(() => controller.abort(new Error('gone')))
  assert.deepEqual(await runGroup([append('a'), { signal }], [decline, { signal }], append('b')), ['aborted unknown', 'gone', 'ab'])
})

test('a write stops when its last caller leaves', async ({ name }) => {
  const { writes, beforeWrite, runGroup } = await openKey(name)
  const controller = new AbortController()
  const { signal } = controller
  beforeWrite.push(async () => {
    controller.abort()
    await sleep(0)
    throw new TypeError('fetch failed')
  })
  const results = await runGroup([append('a'), { signal }], [append('b'), { signal }], decline)
  assert.deepEqual(results, ['aborted unknown', 'aborted unknown', 'declined '])
  assert.deepEqual(writes, [])
})

test('a slow member is not overtaken', async ({ name }) => {
  const { bucket, runGroup } = await openKey(name)
  await runGroup(() => ['placed'], () => sleep(100, ['paid']), () => ['shipped'])
  assert.deepEqual(await bucket.get(name), ['shipped'])
})

test('a function that has declined does not run again without sharing', async ({ name }) => {
  for (const [shareUpdates, wantSoldOut] of [[true, 3], [false, 0]]) {
    const { bucket, beforeWrite, runGroup } = await openKey(name, { initial: 1, shareUpdates })
    beforeWrite.push(async () => { await new Bucket(url, bucket.name).put(name, 10) })

    let soldOut = 0
    await runGroup(...Array(4).fill(count => {
      if (count > 0) return count - 1
      soldOut++
      return UNCHANGED
    }))
    assert.deepEqual([await bucket.get(name), soldOut], [6, wantSoldOut])
  }
})

test('an oversized value fails alone', async ({ name }) => {
  const { runGroup } = await openKey(name)
  const results = await runGroup(append('a'), append('x'.repeat(MAX_VALUE_BYTES)), items => [items.at(-1)[0], 'b'])
  assert.deepEqual(results, ['a', 'too_large none', 'ab'])
})

test('a nested update does not block the group', async ({ name }) => {
  const { runGroup } = await openKey(name)
  const nest = async items => {
    if (!items.includes('n')) await runGroup(append('n'))
    return [...items, 'x']
  }
  assert.deepEqual(await runGroup(append('a'), nest), ['a', 'anx'])
})

test('deletes and other options are not shared', async ({ name }) => {
  const { writes, runGroup } = await openKey(name)
  await runGroup(append('a'), [append('b'), { w: 'all' }], append('c'), [append('d'), { ttl: '2h' }], append('e'), () => DELETE, append('f'))
  assert.deepEqual(writes, ['a', 'ab', 'abc', 'abcd', 'abcde', '', 'f'])
})

test('objects are shared unless they are documents', async ({ name }) => {
  for (const [policy, want] of [['lww', ['abc']], ['merge', ['ab', 'abc']]]) {
    const { writes, runGroup } = await openKey(name, { initial: { a: 1 }, name: `shared-${policy}`, settings: { policy } })
    await runGroup(fields => ({ ...fields, b: 1 }), fields => ({ ...fields, c: 1 }))
    assert.deepEqual(writes, want)
  }
})

test('an outage fails all waiters after two reads', async () => {
  const bucket = new Bucket(url, 'lists', { timeout: 50, fetch: async () => problem('quorum', { retryable: true }) })
  const errors = await Promise.all(Array.from({ length: 100 }, () => bucket.update('key', assert.fail).catch(error => error)))
  assert.ok(errors.every(({ outcome }) => outcome === 'none'))
  assert.equal(errors.filter(({ message }) => message.startsWith('GET')).length, 2)
})
