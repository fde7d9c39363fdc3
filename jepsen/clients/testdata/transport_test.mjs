// Tests of the JavaScript client's transport. HENGE_URL and HENGE_TOKEN give access to a node with TLS.

import assert from 'node:assert/strict'
import { getEventListeners } from 'node:events'
import process from 'node:process'
import test from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { Bucket, Client } from 'henge-client'

const { HENGE_URL: url, HENGE_TOKEN: token } = process.env
const INITIAL_WINDOW = 6 // over TLS

const neverRespond = (_, { signal }) => new Promise((_resolve, reject) => {
  signal.addEventListener('abort', () => reject(signal.reason))
})
const blockEventLoop = millis => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, millis)
const acknowledge = () => new Response(null, { status: 204, headers: { 'Henge-Acks': '1', 'Henge-Time': Date.now() } })

test('close ends the calls in flight and in the queue', async () => {
  const client = new Client(url, { fetch: neverRespond })
  const puts = Array.from({ length: 40 }, (_, i) => new Bucket(client, 'carts').put(i, 1).catch(error => error))
  await setImmediate()
  client.close()

  for (const [i, { code, outcome }] of (await Promise.all(puts)).entries()) {
    assert.deepEqual([code, outcome], ['closed', i < INITIAL_WINDOW ? 'unknown' : 'none'])
  }
})

test('an abort reveals the outcome and frees the slots', async () => {
  let respond = neverRespond
  const carts = new Bucket(url, 'carts', { fetch: async (...args) => respond(...args) })
  const controller = new AbortController()
  const { signal } = controller
  const puts = Array.from({ length: 80 }, (_, i) => carts.put(i, 1, { signal }).catch(error => error))
  await setImmediate()
  assert.equal(getEventListeners(signal, 'abort').length, 1)
  controller.abort()

  for (const [i, error] of (await Promise.all(puts)).entries()) {
    if (i < INITIAL_WINDOW) assert.deepEqual([error.code, error.outcome], ['aborted', 'unknown'])
    else assert.equal(error, signal.reason)
  }
  respond = acknowledge
  await carts.put('key', 1)
})

test('a repeated idempotency key is a retry', async () => {
  let outcome, age
  const fetch = async (_, { headers }) => {
    age = headers.get('Retry-Age')
    return Response.json({ outcome }, { status: 409, headers: { 'Henge-Problem': 'any', 'Henge-Time': Date.now() } })
  }
  const carts = new Bucket(url, 'carts', { fetch })

  for (const [nodeOutcome, options, wantOutcome, minAge] of [
    ['none', { idempotencyKey: 'a' }, 'none'],
    ['unknown', { idempotencyKey: 'a' }, 'unknown'],
    ['none', { idempotencyKey: 'a' }, 'unknown', 150],
    ['none', { idempotencyKey: 'b' }, 'none'],
    ['none', { idempotencyKey: 'c', retryAge: 60_000 }, 'unknown', 60_000],
  ]) {
    outcome = nodeOutcome
    await assert.rejects(carts.put('key', 1, options), { outcome: wantOutcome })
    assert.ok(minAge ? age >= minAge : age === null, `Retry-Age is ${age}`)
  }
})

test('the time is fetched again after a suspend', async t => {
  const fetchesTime = []
  const fetch = async (_, { headers }) => {
    fetchesTime.push(headers.get('Attempt-Deadline') === '0')
    return acknowledge()
  }
  const carts = new Bucket(url, 'carts', { fetch })
  await carts.put('key', 1)
  await carts.put('key', 2)

  const later = Date.now() + 60_000
  t.mock.method(Date, 'now', () => later)
  await carts.put('key', 3)
  assert.deepEqual(fetchesTime, [true, false, true])
})

test('a blocked event loop is no silence of the node', async t => {
  const fetch = t.mock.fn(globalThis.fetch)
  const carts = new Bucket(url, 'carts', { token, fetch })
  await carts.get('absent')
  fetch.mock.resetCalls()

  const get = carts.get('absent')
  await setImmediate()
  blockEventLoop(2000)
  await get
  assert.equal(fetch.mock.callCount(), 1)
})

test('calls that time out while the event loop is blocked are not sent', async t => {
  const fetch = t.mock.fn(neverRespond)
  const carts = new Bucket(url, 'carts', { fetch, timeout: 300 })
  const puts = Array.from({ length: 100 }, (_, i) => carts.put(i, 1).catch(error => error.outcome))
  await setImmediate()
  blockEventLoop(300)

  const unknown = (await Promise.all(puts)).filter(outcome => outcome === 'unknown').length
  assert.equal(unknown, fetch.mock.callCount())
  assert.ok(unknown <= INITIAL_WINDOW, `${unknown} calls were sent`)
})

test('a timeout names a blocked event loop', async () => {
  for (const isSent of [false, true]) {
    const put = new Bucket(url, 'carts', { fetch: neverRespond, timeout: 500 }).put('key', 1)
    if (isSent) await setImmediate()
    blockEventLoop(600)
    await assert.rejects(put, { message: /event loop was blocked/, outcome: isSent ? 'unknown' : 'none' })
  }
})

test('a rebuilt cluster', async () => {
  const client = new Client(url, { token, timeout: 2000 })
  client.clusterID = '0123456789abcdef'
  await assert.rejects(new Bucket(client, 'carts').get('key'), { code: 'wrong_cluster', message: /create a new Client/ })
})

test('http to a node with TLS', async () => {
  await assert.rejects(new Bucket(url.replace('https', 'http'), 'carts').get('key'), { message: /use https:/ })
})

test('a token with a byte order mark', async () => {
  assert.equal(await new Bucket(url, 'carts', { token: `\ufeff${token}\r\n` }).get('absent'), null)
})

test('metadata above the header limit of Node.js', async () => {
  const carts = new Bucket(url, 'carts', { token })
  const meta = { user_note: 'é'.repeat(2100) }
  await carts.put('described', 1, { meta })
  assert.equal(await carts.update('described', n => n + 1), 2)
  assert.deepEqual((await carts.read('described')).siblings[0].meta, meta)
})

test('an error by which Next.js makes a page dynamic is passed on, and a refused connection is retried', async () => {
  const dynamic = Object.assign(new Error('Dynamic server usage'), { digest: 'DYNAMIC_SERVER_USAGE' })
  const operations = [b => b.get('k'), b => b.put('k', 1), b => b.batch([{ get: 'k' }]), b => b.scan().next(), b => b.update('k', () => 1)]
  for (const operation of operations) {
    let calls = 0
    const fetch = async () => {
      if (++calls === 1) throw new TypeError('fetch failed', { cause: { code: 'ECONNREFUSED' } })
      throw dynamic
    }
    await assert.rejects(operation(new Bucket(url, 'carts', { fetch })), error => error === dynamic)
    assert.equal(calls, 2)
  }
})

test('an address needs a scheme, so that a token never travels in the clear by accident', () => {
  for (const address of ['db1:7420', '10.0.0.1:7420', '//db1:7420']) {
    assert.throws(() => new Client(address, { token }), TypeError)
  }
})

test('a wait that ends between two readings of the clock prints no warning', async t => {
  const { sleepUntil } = await import(new URL('signals.js', import.meta.resolve('henge-client')))
  let now = 0
  t.mock.method(performance, 'now', () => now += 10)
  const timers = t.mock.method(globalThis, 'setTimeout')

  const sleeping = sleepUntil(15, [])
  const delays = timers.mock.calls.map(call => call.arguments[1])
  t.mock.restoreAll() // the connections of earlier tests also use the clock and timers
  await sleeping
  assert.deepEqual(delays, [0])
})
