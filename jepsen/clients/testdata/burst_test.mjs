// Tests of bursts in simulated time.

import assert from 'node:assert/strict'
import test from 'node:test'
import { Bucket } from 'henge-client'

const CALLS = 60
const STEP = 500
const { setImmediate } = globalThis

const put = (bucket, key) => bucket.put(key, 1)
const batch = async (bucket, key) => {
  const [result] = await bucket.batch([{ put: key, value: 1 }])
  if (result instanceof Error) throw result
}
const stored = { n: 0, status: 204 }
const unavailable = { n: 0, status: 503, problem: { code: 'not_ready', retryable: true, outcome: 'none' } }

/** Starts all calls at once, against a node that completes one per step, and returns their failures and duration. */
async function runBurst(t, { call, record = stored, timeout, blockedTime = 0, silentFrom = Infinity }) {
  let now = 0
  performance.now = () => now
  t.after(() => delete performance.now)
  t.mock.timers.enable()

  // The package exports only its public API. The import of an absolute URL bypasses that.
  const { LIMITS, UPLOAD_LIMITS } = await import(new URL('send_queue.js', import.meta.resolve('henge-client')))
  for (const limits of [LIMITS, UPLOAD_LIMITS]) Object.assign(limits, { initial: 1, max: 1 })

  const fetch = (_, { signal }) => new Promise((resolve, reject) => {
    signal.addEventListener('abort', () => reject(signal.reason))
    const response = new Response(`${JSON.stringify(record)}\n`, { headers: { 'Henge-Acks': '1' } })
    if (now < silentFrom) setTimeout(() => resolve(response), STEP)
  })
  const bucket = new Bucket('http://127.0.0.1:7420', 'b', { fetch, timeout }) // which is never contacted

  let results
  Promise.allSettled(Array.from({ length: CALLS }, (_, i) => call(bucket, `k${i}`))).then(settled => { results = settled })
  now += blockedTime
  while (!results && now < 100_000) {
    await new Promise(resolve => setImmediate(resolve))
    now += 100
    t.mock.timers.tick(100)
  }
  return { failed: results?.filter(({ status }) => status === 'rejected').length, duration: now }
}

for (const [name, { failed, maxDuration = 50_000, ...burst }] of Object.entries({
  'puts outlast the default timeout': { call: put, failed: 0 },
  'batches outlast the default timeout': { call: batch, failed: 0 },
  'starting the calls takes longer than the default timeout': { call: put, blockedTime: 15_000, failed: 0 },
  'an explicit timeout includes the wait': { call: put, timeout: 10_000, failed: CALLS - 18, maxDuration: 10_000 },
  'an outage ends the wait': { call: put, silentFrom: 15_000, failed: CALLS - 30, maxDuration: 25_500 },
  'failed items are no progress': { call: batch, record: unavailable, failed: CALLS, maxDuration: 10_500 },
})) {
  test(name, async t => {
    const result = await runBurst(t, burst)
    assert.equal(result.failed, failed)
    assert.ok(result.duration <= maxDuration, `the calls took ${result.duration} ms`)
  })
}
