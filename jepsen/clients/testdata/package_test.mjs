// Tests of what is specific to the JavaScript client. The argument is the URL of a node.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import process from 'node:process'
import test from 'node:test'
import { inspect } from 'node:util'
import { Bucket, Client, Conflict } from 'henge-client'

const url = process.argv[2]
const sessions = new Bucket(url, 'sessions')

test('calls of the single-file client', async () => {
  const carts = new Bucket(url, 'carts')
  assert.equal(await carts.get(7), null)
  const { context } = await carts.read(7)
  await carts.put(7, 1, context)
  await carts.put(7, 2, context)
  await assert.rejects(carts.get(7), error => error instanceof Conflict && String(error.cause.sort()) === '1,2')

  await new Bucket(url, 'carts', { merge: ([a, b]) => a + b }).update(7, async total => total + 1)
  assert.equal(await carts.get('7'), 4)
  await carts.delete(7)
  assert.equal(await carts.get(7), null)

  await sessions.put('feed', [1])
  for await (const change of sessions.changes()) {
    assert.deepEqual([change.event, change.key, change.value, change.entry.value], ['change', 'feed', '[1]', [1]])
    break
  }
})

test('a signal ends an idle feed', async () => {
  const feed = sessions.changes('now', { prefix: 'idle', signal: AbortSignal.timeout(50) })
  await assert.rejects(feed.next(), { name: 'TimeoutError' })
})

test('a raw update keeps the type and a concurrent renewal', async () => {
  const raw = new Bucket(url, 'sessions', { raw: true })
  await raw.put('raw', Uint8Array.of(255), { contentType: 'image/png', ttl: '1h' })
  await raw.update('raw', async data => {
    await raw.renew('raw', 'none')
    return Uint8Array.of(...data, 0)
  })

  const { siblings } = await raw.read('raw')
  assert.deepEqual(siblings, [{ data: Uint8Array.of(255, 0), contentType: 'image/png', meta: {}, expiresAt: undefined }])
})

test('range', async () => {
  await sessions.batch([0, 1, 2, 3].map(i => ({ put: `range/${i}`, value: i })))
  const keys = []
  for await (const key of sessions.keys({ from: 'range/1', before: 'range/3', reverse: true })) keys.push(key)
  assert.deepEqual(keys, ['range/2', 'range/1'])
})

test('the last orders of a customer, behind more deleted keys than one page skips', async () => {
  const orders = await new Bucket(url, 'orders~js').create({ policy: 'lww' })
  const deleted = Array.from({ length: 2100 }, (_, i) => `alice/3-${i}`)
  await orders.batch([0, 1, 2, 3, 4].map(i => ({ put: `alice/${i}`, value: i })))
  await orders.batch(deleted.map(key => ({ put: key, value: 0 })))
  await orders.batch(deleted.map(key => ({ delete: key })))

  const values = []
  for await (const entry of orders.scan({ prefix: 'alice/', reverse: true, limit: 3 })) values.push(entry.value)
  assert.deepEqual(values, [4, 3, 2])
  await assert.rejects(orders.keys({ limit: 0 }).next(), TypeError)
})

test('an invalid write stores nothing', async () => {
  await assert.rejects(sessions.put('invalid', 1, { if_match: 'x' }), TypeError)
  await assert.rejects(sessions.put('invalid', 1, { ifMatch: undefined }), TypeError)
  await assert.rejects(sessions.put('invalid', new ArrayBuffer(1)), TypeError)
  await assert.rejects(sessions.update('invalid', () => {}), TypeError)
  await assert.rejects(sessions.batch([{ put: 'invalid', value: 1 }, { put: '\ud800', value: 1 }]), { code: 'bad_key' })
  await assert.rejects(sessions.put('invalid', 1, { ttl: 0 }), { code: 'bad_value' })
  await assert.rejects(sessions.put('invalid', new Uint8Array(17 << 20)), { code: 'too_large' })
  assert.equal(await sessions.get('invalid'), null)
})

test('invalid configuration', () => {
  assert.throws(() => new Bucket(url, '..'), TypeError)
  assert.throws(() => new Client([]), TypeError)
  assert.throws(() => new Client(url, { ca: 'ca.pem' }), TypeError)
  assert.throws(() => new Client(url, { token: 'secret\nX: y' }), error => !error.message.includes('secret'))
  assert.doesNotMatch(inspect(new Client(url, { token: 'secret' })), /secret/)
})

test('outcome without a response', async t => {
  const server = createServer(() => {}).listen(0, '127.0.0.1')
  t.after(() => server.close().closeAllConnections())
  await once(server, 'listening')

  const bucket = new Bucket(`http://127.0.0.1:${server.address().port}`, 'carts', { timeout: 200 })
  await assert.rejects(bucket.get('key'), { code: 'timeout', outcome: 'none' })
  await assert.rejects(bucket.put('key', 1), { code: 'timeout', outcome: 'unknown' })
})

test('a 404 ends the avoidance of a node', async () => {
  const client = new Client(url)
  client.nodes[0].avoid()
  await new Bucket(client, 'sessions').get('absent')
  assert.equal(client.nodes[0].avoidUntil, 0)
})

test('the 200 of another server is no acknowledgement', async () => {
  const bucket = new Bucket(url, 'carts', { timeout: 50, fetch: async () => new Response('<html>') })
  await assert.rejects(bucket.put('key', 1), { code: 'bad_response' })
})

test('a key without reachable replicas is not absent', async () => {
  const fetch = async () => Response.json({ no_replica: true }, { status: 404, headers: { 'Henge-Problem': 'not_found' } })
  await assert.rejects(new Bucket(url, 'carts', { fetch }).get('key'), { code: 'no_replica' })
})

test('a listing resumes after a key', async () => {
  const pages = await new Bucket(url, 'pages').create()
  const keys = ['a', 'a\0', 'b'.repeat(1024), 'é']
  await pages.batch(['0', ...keys, 'ü'].map(key => ({ put: key, value: 1 })))

  for (const reverse of [false, true]) {
    const listed = []
    for (let page = 0; page <= keys.length; page++) {
      for await (const key of pages.keys({ from: 'a', before: 'ü', after: listed.at(-1), limit: 1, reverse })) listed.push(key)
    }
    assert.deepEqual(listed, reverse ? keys.toReversed() : keys)
  }
})
