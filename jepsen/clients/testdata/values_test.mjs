// The JavaScript client stores what the caller meant, or throws before it writes. The argument is the URL of a node.

import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import process from 'node:process'
import test from 'node:test'
import { runInNewContext } from 'node:vm'
import * as henge from 'henge-client'

const { Bucket, Client, DELETE, UNCHANGED } = henge
const HOUR = 3_600_000
const url = process.argv[2]
const client = new Client(url)
const bucket = new Bucket(client, 'sessions')
const raw = new Bucket(client, 'sessions', { raw: true })
const documents = new Bucket(client, 'documents')

const storedText = async (b, key) => Buffer.from((await b.read(key)).siblings[0].data).toString()

async function assertWarns(t, pattern, call) {
  const { mock } = t.mock.method(console, 'warn', () => {})
  await call()
  mock.restore()
  assert.match(mock.calls.map(c => c.arguments[0]).join(), pattern)
}

test('entries keep edits', async ({ name: key }) => {
  await bucket.put(key, ['milk'])
  const entries = [await bucket.read(key), ...await bucket.batch([{ get: key }])]
  for await (const entry of bucket.scan({ prefix: key })) entries.push(entry)
  for await (const { event, entry } of bucket.changes('start', { prefix: key })) {
    if (event === 'current') break
    if (entry) entries.push(entry)
  }

  for (const entry of entries) {
    entry.value.push('tea')
    await bucket.put(key, entry.value, entry.context)
    assert.deepEqual(await bucket.get(key), ['milk', 'tea'])
  }
})

test('an update keeps the digits of a fraction', async ({ name: key }) => {
  for (const b of [bucket, documents]) {
    const fields = String.raw`"amount":12345678.123456789012,"s":"\"12345678.12345679 1895131128281567233\\"`
    await b.put(key, Buffer.from(`{${fields}}`))
    await b.update(key, value => ({ ...value, seen: 1 }))
    assert.equal(await storedText(b, key), `{${fields},"seen":1}`)
  }
})

test('an update rejects numbers that it cannot keep', async ({ name: key }) => {
  for (const b of [bucket, documents]) {
    for (const text of ['{"id":1.895131128281567233e18}', '{"a":1.00000000000000000001}', '{"a":0.1,"b":0.1000000000000000001}']) {
      await b.put(key, Buffer.from(text))
      await assert.rejects(b.update(key, value => ({ ...value, seen: 1 })), RangeError)
      assert.equal(await storedText(b, key), text)
      await b.update(key, () => ({ replaced: 2 }))
    }
  }
})

test('types that JSON would empty are rejected at any depth', async ({ name: key }) => {
  for (const bad of [new Set([1]), new Map([[1, 2]]), Promise.resolve(1), new Error('x'), /x/, [1].values(), new Int8Array(1)]) {
    await assert.rejects(bucket.put(key, bad), TypeError)
    await assert.rejects(bucket.update(key, () => ({ list: [bad] })), TypeError)
    await assert.rejects(bucket.batch([{ put: key, value: [bad] }]), TypeError)
    await assert.rejects(documents.patch(key, { set: { bad } }), TypeError)
    await assert.rejects(documents.batch([{ patch: key, value: { set: { bad } } }]), TypeError)
  }
  assert.deepEqual([await bucket.get(key), await documents.get(key)], [null, null])

  await bucket.put(key, [new Date(0), new class { a = 1 }(), Object.create(null), { a: undefined }])
  assert.deepEqual(await bucket.get(key), ['1970-01-01T00:00:00.000Z', { a: 1 }, {}, {}])
})

test('numbers and dates that JSON would destroy are rejected', async ({ name: key }) => {
  await bucket.put(key, { n: Number.MAX_SAFE_INTEGER, large: 1e21 })
  for (const n of [NaN, -Infinity, new Date(NaN)]) {
    await assert.rejects(bucket.put(key, { n }), { name: 'RangeError', message: /"n"/ })
    await assert.rejects(bucket.update(key, () => [n]), RangeError)
    await assert.rejects(bucket.batch([{ put: key, value: n }]), RangeError)
    await assert.rejects(documents.patch(key, { inc: { n } }), RangeError)
  }
  assert.deepEqual([await bucket.get(key), await documents.get(key)], [{ n: Number.MAX_SAFE_INTEGER, large: 1e21 }, null])
})

test('a condition that cannot be an ETag is rejected', async ({ name: key }) => {
  const replaced = await bucket.put(key, 'first')
  const receipt = await bucket.put(key, 'second')
  for (const options of [{ ifMatch: true }, ...[true, 1, 'true', receipt, `"${receipt.etag}"`].map(ifNoneMatch => ({ ifNoneMatch }))]) {
    await assert.rejects(bucket.put(key, 'third', options), { name: 'TypeError', message: /not an ETag/ })
    await assert.rejects(bucket.batch([{ delete: key, ...options }]), TypeError)
  }
  await assert.rejects(bucket.put(key, 'third', { ifNoneMatch: receipt.etag }), { code: 'precondition_failed' })
  assert.equal(await bucket.get(key), 'second')
  await bucket.put(key, 'third', { ifNoneMatch: replaced.etag })
})

test('an update keeps a kind of JSON, such as a Redis hash', async ({ name: key }) => {
  const hash = 'application/vnd.henge.hash+json'
  for (const [contentType, want] of [[hash, hash], ['text/plain', 'application/json']]) {
    await bucket.put(key, { name: 'Ann' }, { contentType })
    await Promise.all(['a', 'b', 'c'].map(field => bucket.update(key, value => ({ ...value, [field]: '1' }))))
    assert.equal((await bucket.read(key)).siblings[0].contentType, want)
  }
})

test('a client uses a fetch that is installed after it was created, as by Next.js', async t => {
  const { mock } = t.mock.method(globalThis, 'fetch')
  await bucket.get(t.name)
  assert.ok(mock.calls.some(call => call.arguments[0].includes('/keys/')))
})

test('text and bytes', async () => {
  await raw.put('text', 'two apples')
  assert.equal(await storedText(raw, 'text'), 'two apples')
  await assert.rejects(bucket.get('text'), { name: 'SyntaxError', message: /"text".*raw/ })
  await bucket.put('text', runInNewContext('Uint8Array.of(104, 105)'))
  assert.equal(await storedText(raw, 'text'), 'hi')
})

test('a misplaced expiry is rejected', async ({ name: key }) => {
  for (const options of [60000, new Date(), { EX: 60 }, { expires_at: 'x' }, { TTL: '1m' }, { maxAge: 1 }]) {
    await assert.rejects(bucket.put(key, 1, options), TypeError)
    await assert.rejects(bucket.update(key, () => 1, options), TypeError)
    await assert.rejects(documents.patch(key, { inc: { n: 1 } }, options), TypeError)
  }
  await assert.rejects(bucket.update(key, () => 1, '1m'), TypeError)
  await assert.rejects(bucket.batch([{ put: key, value: 1 }], { ttl: '1m' }), TypeError)
  await assert.rejects(bucket.update(key, () => 1, { expiresAt: new Date(Date.now() - HOUR) }), { code: 'bad_value' })
  assert.equal(await bucket.get(key), null)
})

test('durations and times', async ({ name: key }) => {
  const later = new Date(Date.now() + HOUR)
  for (const options of [{ expiresAt: later.toISOString() }, { expiresAt: later }, { ttl: HOUR }]) {
    for (const write of [
      () => bucket.update(key, () => 1, options),
      () => bucket.put(key, 1, options),
      context => bucket.put(key, 1, context, options),
      () => bucket.batch([{ put: key, value: 1, ...options }]),
    ]) {
      await write((await bucket.put(key, 0)).context)
      const { expiresAt } = (await bucket.read(key)).siblings[0]
      assert.ok(Math.abs(Date.parse(expiresAt) - later) < HOUR / 10, `${write} expires at ${expiresAt}`)
    }
  }
  await documents.patch(key, { set: { a: 1 }, ttl: { a: HOUR } })
  await documents.patch(key, [{ drop: ['a'] }, { set: { a: 1 }, ttl: { a: HOUR } }])
})

test('other options are honoured or warn', async t => {
  await assert.rejects(bucket.get(t.name, { r: 9 }), { code: 'bad_knob' })
  await assert.rejects(bucket.keys({ r: 9 }).next(), { code: 'bad_knob' })
  await assert.rejects(bucket.update(t.name, () => 1, { w: 9 }), { code: 'bad_knob' })
  await assertWarns(t, /get has no option cache/, () => bucket.get(t.name, { cache: true }))
  await assertWarns(t, /update has no option throttle/, () => bucket.update(t.name, () => 1, { throttle: 3 }))
  await assertWarns(t, /delete ignores/, () => Promise.all([t.name].map(bucket.delete, bucket)))
})

test('an aborted signal prevents every call', async () => {
  const options = { signal: AbortSignal.abort() }
  let requests = 0
  const b = new Bucket(url, 'sessions', { fetch: (...args) => ++requests && fetch(...args) })
  for (const call of [
    () => b.get('k', options),
    () => b.read('k', options),
    () => b.put('k', 1, options),
    () => b.delete('k', options),
    () => b.patch('k', {}, options),
    () => b.renew('k', '1h', options),
    () => b.update('k', () => 1, options),
    () => b.batch([{ put: 'k', value: 1 }], options),
    () => b.keys(options).next(),
    () => b.scan(options).next(),
    () => b.changes('now', options).next(),
  ]) await assert.rejects(call, { name: 'AbortError' }, String(call))
  assert.equal(requests, 0)
})

test('UNCHANGED and DELETE', async ({ name: key }) => {
  const { etag } = await bucket.put(key, [1])
  assert.deepEqual(await bucket.update(key, items => items.pop() && UNCHANGED), [1])
  assert.equal((await bucket.read(key)).etag, etag)

  const deleteWhileAnotherWrites = async ([item]) => {
    await bucket.put(key, [2])
    return item === 1 ? DELETE : UNCHANGED
  }
  assert.deepEqual(await bucket.update(key, deleteWhileAnotherWrites), [2])
  assert.equal(await bucket.update(key, () => DELETE), null)
  assert.deepEqual((await bucket.read(key)).siblings, [])

  const fetch = async () => Response.json({ no_replica: true }, { status: 404, headers: { 'Henge-Problem': 'not_found' } })
  await assert.rejects(new Bucket(url, 'carts', { fetch }).update(key, () => DELETE), { code: 'no_replica' })
})
