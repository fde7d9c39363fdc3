// One node is silent while the others restart, in simulated time. Times are in milliseconds.

import assert from 'node:assert/strict'
import test from 'node:test'
import { Bucket, Client } from 'henge-client'

const URLS = ['http://127.0.0.1:1', 'http://127.0.0.1:2', 'http://127.0.0.1:3'] // which are never contacted
const TICK = 10
const MAX_LATENESS = 4000
const { setImmediate } = globalThis

const failures = {
  starting: () => Response.json({ retryable: true, outcome: 'none' }, { status: 503, headers: { 'Henge-Problem': 'not_ready', 'Retry-After': '1' } }),
  dead: () => { throw new Error('connection reset') },
}

/** Returns how long after the restart a put has succeeded. */
async function putDuringRestart(t, fail, minOutage) {
  let now = 0
  performance.now = () => now
  t.after(() => delete performance.now)
  t.mock.timers.enable()
  t.mock.method(Math, 'random', () => 0.5)

  let hasBegun = false
  let restartAt = 2 * minOutage // for a client that has stopped sending attempts to the silent node
  const fetch = async (url, { signal }) => {
    if (hasBegun && url.startsWith(URLS[0])) {
      if (url.includes('/keys/') && now > minOutage) restartAt = Math.min(restartAt, now)
      await new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))
    }
    if (hasBegun && now < restartAt) return fail()
    return new Response('{}', { headers: { 'Henge-Acks': '1', 'Henge-Time': String(1e12 + now) } })
  }
  const bucket = new Bucket(new Client(URLS, { fetch, timeout: 5 * minOutage }), 'b')

  const put = async () => {
    let hasEnded = false
    const result = Promise.allSettled([bucket.put('k', 1)]).finally(() => { hasEnded = true })
    while (!hasEnded) {
      await new Promise(resolve => setImmediate(resolve))
      now += TICK
      t.mock.timers.tick(TICK)
    }
    assert.ifError((await result)[0].reason)
  }
  await put()
  hasBegun = true
  await put()
  return now - restartAt
}

// A timeout that doubles at each attempt would grow beyond MAX_LATENESS in either outage.
for (const minOutage of [12_000, 60_000]) {
  for (const [name, fail] of Object.entries(failures)) {
    test(`${name} for ${minOutage} ms`, async t => {
      const lateness = await putDuringRestart(t, fail, minOutage)
      assert.ok(lateness >= 0 && lateness <= MAX_LATENESS, `the put succeeded ${lateness} ms after the restart`)
    })
  }
}
