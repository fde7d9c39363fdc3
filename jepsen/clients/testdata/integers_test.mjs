// The JavaScript client keeps long integers, wherever it reads or writes JSON. The argument is the URL of a node.

import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import process from 'node:process'
import test from 'node:test'
import { Bucket, Client } from 'henge-client'

const ID = 1234567890123456789n
const client = new Client(process.argv[2])
const values = await new Bucket(client, 'integers').create({ policy: 'lww', changes: true })
const documents = await new Bucket(client, 'integer-documents').create({ policy: 'merge', changes: true })

const storedText = async (bucket, key) => Buffer.from((await bucket.read(key)).siblings[0].data).toString()

async function firstChange(bucket, prefix) {
  for await (const change of bucket.changes('start', { prefix })) {
    if (change.entry) return change
  }
}

test('every read returns a bigint', async ({ name: key }) => {
  for (const bucket of [values, documents]) {
    await bucket.put(key, Buffer.from(`{"id":${ID},"likes":1}`))
    const entries = [
      await bucket.read(key),
      ...await bucket.batch([{ get: key }]),
      ...await Array.fromAsync(bucket.scan({ prefix: key })),
      (await firstChange(bucket, key)).entry,
    ]
    assert.deepEqual(entries.map(entry => entry.value), Array(4).fill({ id: ID, likes: 1 }))
  }
})

test('the spelling and size of a number decide its type', async ({ name: key }) => {
  for (const [text, want] of [
    ['9007199254740991', Number.MAX_SAFE_INTEGER],
    ['9007199254740992', 2n ** 53n],
    ['-9007199254740993', -(2n ** 53n) - 1n],
    [`[${ID}]`, [ID]],
    [`[0,${ID}]`, [0, ID]],
    [`{"a":\n${ID}}`, { a: ID }],
    [`1${'0'.repeat(400)}`, 10n ** 400n],
    ['10000000000000000.0', 1e16],
    ['1e16', 1e16],
    [`[" ${ID}",0.1234567890123456]`, [` ${ID}`, 0.1234567890123456]],
  ]) {
    await values.put(key, Buffer.from(text))
    assert.deepEqual(await values.get(key), want)
    await values.update(key, value => value)
    assert.deepEqual(await values.get(key), want)
  }
})

test('every write keeps both types', async ({ name: key }) => {
  const value = { id: ID, large: 9.4607e15, list: [-ID, 2 ** 53, 6.02e23] }
  for (const [bucket, write] of [
    ...[values, documents].flatMap(b => [
      [b, () => b.put(key, value)],
      [b, () => b.update(key, () => value)],
      [b, () => b.batch([{ put: key, value }])],
    ]),
    ...[{ set: value }, { patch: value }, [{ set: value }]].flatMap(edits => [
      [documents, () => documents.patch(key, edits)],
      [documents, () => documents.batch([{ patch: key, value: edits }])],
    ]),
  ]) {
    await bucket.delete(key)
    await write()
    assert.deepEqual(await bucket.get(key), value, String(write))
    assert.match(await storedText(bucket, key), new RegExp(`"id":${ID},`))
  }
})

test('an update can change a bigint, or a field beside it', async ({ name: key }) => {
  for (const bucket of [values, documents]) {
    await bucket.put(key, Buffer.from(`{"amount":12345678.123456789012,"id":${ID},"likes":1,"next":${ID}}`))
    await bucket.update(key, post => ({ ...post, likes: post.likes + 1, next: post.next + 1n }))
    assert.equal(await storedText(bucket, key), `{"amount":12345678.123456789012,"id":${ID},"likes":2,"next":${ID + 1n}}`)
  }
})

test('counters and sets are exact', async ({ name: key }) => {
  await documents.patch(key, { add: { ids: [ID, ID + 1n] }, inc: { n: ID } })
  await documents.batch([{ patch: key, value: { remove: { ids: [ID] }, inc: { n: 1n } } }])
  await documents.patch(key, { inc: { n: 1 } })
  assert.deepEqual(await documents.get(key), { ids: [ID + 1n], n: ID + 2n })
})

test('the expiring fields of a change are exact', async ({ name: key }) => {
  await documents.patch(key, { set: { id: ID, kept: 1 }, ttl: { id: '1h' } })
  const change = await firstChange(documents, key)
  assert.equal(change.field_expiry[0].set, ID)
})

test('a query tells neighbours apart', async () => {
  const posts = await new Bucket(client, 'integer-posts').create({ policy: 'lww' })
  await posts.ensureIndex('by-author', ['author'])
  await posts.ensureIndex('by-number', ['author:number'])
  await posts.batch([0n, 1n, 2n].map(i => ({ put: `post-${i}`, value: { author: ID + i } })))

  const { author } = await posts.get('post-1')
  for (const range of [{ index: 'by-author', equal: [author] }, { index: 'by-number', from: author, before: author + 1n }]) {
    const entries = await Array.fromAsync(posts.scan(range))
    assert.deepEqual(entries.map(entry => entry.value), [{ author: ID + 1n }])
  }
})

test('a toJSON of BigInt does not turn a stored integer into a string', async t => {
  BigInt.prototype.toJSON = function () { return String(this) }
  t.after(() => delete BigInt.prototype.toJSON)

  await values.put(t.name, ID)
  await values.update(t.name, id => ({ id, at: new Date(0) }))
  assert.equal(await storedText(values, t.name), `{"id":${ID},"at":"1970-01-01T00:00:00.000Z"}`)
})
