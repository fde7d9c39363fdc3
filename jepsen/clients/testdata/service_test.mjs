// Buckets, locks and feeds of the JavaScript client. The argument is the URL of a node.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import process from 'node:process'
import test from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Bucket, Client } from 'henge-client'

const url = process.argv[2]
const client = new Client(url)
const locks = await new Bucket(client, 'locks').create({ policy: 'siblings' })
const sessions = new Bucket(client, 'sessions')

const aborted = signal => signal.aborted || once(signal, 'abort')

test('settings', async () => {
  const bucket = await new Bucket(client, 'settings').create({ ttl: 3_600_000, r: 1, requireContext: true })
  await bucket.create({ ttl: '1h' })
  await assert.rejects(bucket.create({ requireContext: false }), { code: 'bucket_exists' })
  await assert.rejects(bucket.create({ polciy: 'lww' }), /polciy/)
  await assert.rejects(bucket.create('lww'), TypeError)
  await assert.rejects(bucket.create({ signal: AbortSignal.abort() }), { name: 'AbortError' })
})

test('an exception releases the lock', async ({ name }) => {
  await assert.rejects(locks.lock(name, () => { throw new RangeError() }, { ttl: '1h' }), RangeError)
  assert.equal(await locks.lock(name, lease => lease.held, { wait: 0 }), true)
})

test('a renewal reports a lost lease', async ({ name }) => {
  const work = ({ signal }) => locks.delete(name).then(() => aborted(signal))
  await assert.rejects(locks.lock(name, work, { ttl: 3000 }), { code: 'lost' })
})

test('a lease ends without renewals', async ({ name }) => {
  const failRenewals = (to, init) => init.method === 'PUT' ? Promise.reject(new Error('cut')) : fetch(to, init)
  const cut = new Bucket(url, 'locks', { fetch: failRenewals })
  await assert.rejects(cut.lock(name, ({ signal }) => aborted(signal), { ttl: 2000 }), /no renewal succeeded/)
})

test('a suspend ends the lease', async t => {
  await assert.rejects(locks.lock(t.name, lease => {
    const later = Date.now() + 60_000
    const { mock } = t.mock.method(Date, 'now', () => later)
    assert.equal(lease.held, false)
    mock.restore()
  }, { ttl: '1m' }), { code: 'lost' })
})

test('a signal or close ends the wait for a lock', ({ name }) => locks.lock(name, async () => {
  await assert.rejects(locks.lock(name, assert.fail, { signal: AbortSignal.timeout(100) }), { name: 'TimeoutError' })
  const waiter = locks.lock(name, assert.fail)
  client.close()
  await assert.rejects(waiter, { code: 'closed' })
}, { ttl: '1h' }))

test('an abandoned acquisition leaves the lock free', async ({ name }) => {
  for (const isResponseLost of [false, true]) {
    const controller = new AbortController()
    const abortAfterGrant = async (to, init) => {
      const response = await fetch(to, init)
      if (controller.signal.aborted) return response
      controller.abort()
      return isResponseLost ? Promise.reject(new Error('cut')) : response
    }

    const waiter = new Bucket(url, 'locks', { fetch: abortAfterGrant })
    await assert.rejects(waiter.lock(name, assert.fail, { ttl: '1h', signal: controller.signal }), { name: 'AbortError' })
    assert.equal(await locks.lock(name, lease => lease.held, { wait: 0 }), true)
  }
})

test('a nested lock fails, unless its holder does not await it', { timeout: 60_000 }, async ({ name }) => {
  await assert.rejects(locks.lock(name, () => locks.lock(name, assert.fail, { ttl: 1000 })), /deadlock/)

  const { later } = await locks.lock(name, async () => {
    const waiter = locks.lock(name, lease => lease.held)
    await sleep(100)
    return { later: waiter }
  })
  assert.equal(await later, true)
})

test('a lock does not wait after a mistake', async ({ name }) => {
  await assert.rejects(locks.lock(name, { ttl: '1m' }, assert.fail), TypeError)
  await assert.rejects(locks.lock(name, assert.fail, { wait: '30' }), TypeError)
  await assert.rejects(locks.lock(name, assert.fail, { ttl: 30 }), /1s to 1h/)
  const nowhere = new Bucket(url, 'locks', { timeout: 100, fetch: () => Promise.reject(new Error('cut')) })
  await assert.rejects(nowhere.lock(name, assert.fail), { name: 'HengeError' })
})

test('a feed has renewals and ends at close', { timeout: 60_000 }, async ({ name }) => {
  const value = 'long enough for a slot '.repeat(10)
  await sessions.put(name, value, { ttl: '1h' })
  const unstarted = sessions.changes()
  const expiries = new Set()
  for await (const { event, entry } of sessions.changes('start', { prefix: name })) {
    if (event === 'current') await sessions.renew(name, '2h')
    if (!entry) continue
    assert.equal(entry.value, value)
    if (expiries.add(entry.siblings[0].expiresAt).size === 2) setTimeout(() => client.close())
  }
  assert.equal((await unstarted.next()).done, true)
})

test('invalid retry options', async ({ name }) => {
  await assert.rejects(sessions.put(name, 1, { idempotencyKey: '' }), TypeError)
  await assert.rejects(sessions.put(name, 1, { retryAge: 1 }), TypeError)
  await assert.rejects(sessions.batch([{ put: name, value: 1, idempotencyKey: 'a' }]), TypeError)
})
