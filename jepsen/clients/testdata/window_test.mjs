// Replays the traces of the send window in simulated time. The argument is their file.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import process from 'node:process'
import test from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { Client } from 'henge-client'

const { traces, queue_traces: queueTraces } = JSON.parse(readFileSync(process.argv[2], 'utf8'))
assert.ok(traces.length > 0 && queueTraces.length > 0)

// The package exports only its public API. The import of an absolute URL bypasses that.
const { LIMITS, UPLOAD_LIMITS, SendQueue } = await import(new URL('send_queue.js', import.meta.resolve('henge-client')))

for (const { name, upload, steps } of traces) {
  test(name, async t => {
    let now = 0
    performance.now = () => now
    t.after(() => delete performance.now)

    const client = new Client('http://127.0.0.1:7420') // which is never contacted
    const queue = new SendQueue(client, upload ? UPLOAD_LIMITS : LIMITS)
    const acquire = slots => queue.acquire({ size: 0, slots, kind: 'first', until: Infinity, isPreferred: () => true }, [client.closed])
    t.after(() => client.close())

    const probe = await acquire(1)
    const { window } = probe
    queue.release(probe)

    const calls = []
    const addCallers = ({ callers, slots }) => {
      while (calls.length < callers) {
        const call = {}
        calls.push(call)
        acquire(slots).then(permit => { call.permit = permit })
      }
    }

    for (const [index, step] of steps.entries()) {
      for (let round = 0; round < step.rounds; round++) {
        addCallers(step)
        await setImmediate()
        const permits = calls.flatMap(call => call.permit ?? [])
        now += step.latency_ms

        for (const permit of permits) {
          if (step.overload) window.recordCongestion(permit)
          else window.recordCompletion(permit, queue)
          queue.release(permit)
          calls.shift()
          addCallers(step)
        }
      }

      assert.ok(Math.abs(window.limit - step.limit) <= 0.01, `step ${index}: the limit is ${window.limit}, want ${step.limit}`)
      assert.equal(window.inFlight, step.in_flight, `step ${index}`)
    }
  })
}

const TICK = 1000 / 32
const LONG_WAIT = 60_000

for (const { name, max_wait_ms: maxWait, steps } of queueTraces) {
  test(name, async t => {
    let now = 1000
    performance.now = () => now
    t.after(() => delete performance.now)

    const client = new Client('http://127.0.0.1:7420') // which is never contacted
    const queue = new SendQueue(client, LIMITS)
    t.after(() => client.close())

    const waiting = new Set()
    const permits = []
    let results
    const startCall = async wait => {
      const call = { since: now, until: now + wait, timer: new AbortController() }
      waiting.add(call)
      const request = { size: 0, slots: 1, kind: 'first', until: call.until, isPreferred: () => true }
      const permit = await queue.acquire(request, [client.closed, call.timer.signal])
      waiting.delete(call)

      let result = now < call.until ? 'shed' : 'expired'
      if (permit) {
        permits.push(permit)
        result = now - call.since > 1000 ? 'late' : 'timely'
      }
      results[result] = (results[result] ?? 0) + 1
    }

    const runTick = async ({ arrivals = 0, long_arrivals: longArrivals = 0, callers = 0, completions }) => {
      now += TICK
      for (const call of waiting) if (now >= call.until) call.timer.abort(null)
      await setImmediate()

      for (let i = Math.max(arrivals, callers - waiting.size); i > 0; i--) startCall(maxWait)
      for (let i = 0; i < longArrivals; i++) startCall(LONG_WAIT)
      await setImmediate()

      for (const permit of permits.splice(0, completions)) queue.release(permit)
      await setImmediate()
    }

    for (const [index, step] of steps.entries()) {
      results = {}
      for (let tick = 0; tick < step.ticks; tick++) await runTick(step)
      assert.deepEqual(results, step.results, `step ${index}`)
    }
  })
}
