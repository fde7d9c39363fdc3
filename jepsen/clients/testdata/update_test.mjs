// Concurrent updates through one JavaScript client. The argument is the URL of a node.

import assert from 'node:assert/strict'
import process from 'node:process'
import test from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Bucket, Client, UNCHANGED } from 'henge-client'

const CALLERS = 500
const options = { timeout: 120_000 }
const url = process.argv[2]
const client = new Client(url, { timeout: 25_000 })
const stock = await new Bucket(client, 'stock').create({ linearizable: true })

const increment = count => (count ?? 0) + 1
const atOnce = call => Promise.all(Array.from({ length: CALLERS }, call))

test('callers wait in order', options, async t => {
  const change = t.mock.fn(increment)
  const counts = await atOnce(() => stock.update(t.name, change))

  assert.ok(change.mock.callCount() < 2 * CALLERS, `${change.mock.callCount()} calls`)
  assert.deepEqual(counts, counts.map((_, i) => i + 1))
  assert.equal(client.updates.size, 0)
})

test('callers that write nothing run concurrently', options, async t => {
  let readers = 0
  let maxReaders = 0
  const countReaders = (...args) => {
    maxReaders = Math.max(maxReaders, ++readers)
    return fetch(...args).finally(() => readers--)
  }
  const bucket = new Bucket(url, 'stock', { fetch: countReaders, timeout: 25_000 })
  const change = t.mock.fn(() => UNCHANGED)
  await atOnce(() => bucket.update(t.name, change))

  assert.equal(change.mock.callCount(), CALLERS)
  assert.ok(maxReaders > 4, `at most ${maxReaders} reads at once`)
})

test('a nested update of the same key', options, async ({ name }) => {
  const incrementTwice = async count => {
    if (count === null) await stock.update(name, increment)
    return increment(count)
  }
  assert.equal(await stock.update(name, incrementTwice), 2)
})

test('nested updates in opposite orders', options, async () => {
  const innerUpdates = { a: 0, b: 0 }
  const update = (outer, inner) => stock.update(outer, async count => {
    await stock.update(inner, increment)
    innerUpdates[inner]++
    return increment(count)
  })
  await Promise.all([update('a', 'b'), update('b', 'a')])

  for (const key of ['a', 'b']) assert.equal(await stock.get(key), 1 + innerUpdates[key])
})

test('a signal or close ends the wait, but the timeout does not', options, async ({ name }) => {
  let resume
  const stalled = new Promise((_, reject) => { resume = reject })
  const stalledClient = new Client(url, { timeout: 50, fetch: () => stalled })
  const update = signal => new Bucket(stalledClient, 'stock').update(name, assert.fail, { signal })
  const first = assert.rejects(update(), { code: 'closed' })

  const controller = new AbortController()
  const aborted = update(controller.signal)
  const waiter = update()
  controller.abort()
  await assert.rejects(aborted, { name: 'AbortError' })
  assert.equal(await Promise.race([waiter, sleep(400, 'waiting')]), 'waiting')
  stalledClient.close()
  await assert.rejects(waiter, { code: 'closed', outcome: 'none' })

  resume(new Error('cut'))
  await first
  assert.equal(stalledClient.updates.size, 0)
})
