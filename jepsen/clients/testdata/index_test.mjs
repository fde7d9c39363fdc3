// Secondary indexes in the JavaScript client. The arguments are the URL of a node and the file of conformance cases.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import process from 'node:process'
import test from 'node:test'
import { Bucket } from 'henge-client'

const url = process.argv[2]
const { cases, rejected } = JSON.parse(readFileSync(process.argv[3], 'utf8'))
assert.ok(cases.length > 0)

const create = (name, options) => new Bucket(url, `js-${name}`, options).create()

async function collect(listing) {
  const items = []
  for await (const item of listing) items.push(item)
  return items
}

for (const { name, bucket: bucketName, fields, values, queries } of cases) {
  test(name, async () => {
    const bucket = await create(bucketName, { raw: true })
    for (const [key, texts] of Object.entries(values)) {
      const { context } = await bucket.put(key, 'seed')
      for (const text of texts) await bucket.put(key, text, { context })
    }
    await bucket.ensureIndex('ix', fields)

    for (const { keys, error, ...query } of queries) {
      const got = await collect(bucket.keys({ index: 'ix', ...query })).catch(({ code }) => code)
      assert.deepEqual(got, error ?? keys, JSON.stringify({ query, got }))
    }
  })
}

test('rejected definitions', async () => {
  const bucket = await create('rejected')
  for (const { name, fields } of rejected) await assert.rejects(bucket.ensureIndex('ix', fields), { code: 'bad_value' }, name)
})

test('typed values and pages', async () => {
  const orders = await create('typed')
  for (const day of [1, 2, 3]) await orders.put(`o${day}`, { paid: false, total: 0, created: `2026-12-0${day}T00:00:00Z` })
  await orders.ensureIndex('ix', ['paid', 'total:number', 'created:time'])

  for (const total of [0, 0n]) {
    const query = { index: 'ix', equal: [false, total], from: new Date('2026-12-02'), limit: 1 }
    const [first] = await collect(orders.scan(query))
    const [second] = await collect(orders.scan({ ...query, cursor: first.cursor }))
    assert.deepEqual([first.key, second.key, second.value.total], ['o2', 'o3', 0])
  }
  for (const options of [{ equal: 'paid' }, { equal: undefined }, { eq: undefined }, { equal: [undefined] }, { from: NaN }, { index: '' }, { after: 'o1' }]) {
    await assert.rejects(collect(orders.keys({ index: 'ix', ...options })), TypeError)
  }
})

test('time as a bound of keys', async () => {
  const readings = await create('readings')
  const [early, noon] = [new Date('2026-11-02T11:30:00Z'), new Date('2026-11-02T12:00:00Z')]
  for (const time of [early, noon]) await readings.put(time.toISOString(), 1)

  for (const options of [{ from: noon }, { before: noon }, { prefix: noon }, { before: noon, after: 'a' }]) {
    await assert.rejects(collect(readings.keys(options)), /not a Date/)
  }
  assert.deepEqual(await collect(readings.keys({ before: noon.toISOString() })), [early.toISOString()])
})

test('eq is a synonym', async () => {
  const orders = await create('synonym')
  for (const status of ['open', 'paid']) await orders.put(status, { status })
  await orders.ensureIndex('ix', ['status'])
  assert.deepEqual(await collect(orders.keys({ index: 'ix', eq: ['paid'] })), ['paid'])
})

test('typed bound of an untyped field', async () => {
  const orders = await create('untyped')
  for (const field of ['total', 'at']) await orders.ensureIndex(field, [field])
  await orders.put('o1', { total: '250', at: '2026-03-01T23:00:00-05:00' })

  for (const query of [{ index: 'total', before: 50 }, { index: 'total', from: 1000n }, { index: 'at', before: new Date('2026-03-02') }]) {
    await assert.rejects(collect(orders.keys(query)), /total:number|at:time/)
  }
  for (const before of [300, '50']) assert.deepEqual(await collect(orders.keys({ index: 'total', before })), ['o1'])
})

test('list and drop', async t => {
  const warn = t.mock.method(console, 'warn', () => {})
  const orders = await create('dropped')
  await orders.put('o1', { status: 'paid' })
  await orders.ensureIndex('ix', ['stauts'])
  assert.match(warn.mock.calls[0].arguments[0], /stauts/)
  await assert.rejects(orders.ensureIndex('ix', ['status']), { code: 'index_exists' })
  assert.deepEqual((await orders.indexes()).map(({ name, fields, ready }) => [name, fields, ready]), [['ix', ['stauts'], true]])

  await orders.dropIndex('ix')
  await assert.rejects(collect(orders.keys({ index: 'ix' })), { code: 'no_index' })
  await assert.rejects(orders.dropIndex('..'), TypeError)
})
