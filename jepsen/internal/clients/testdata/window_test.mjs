// Replays the traces of the send window in simulated time. The argument is their file.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import process from 'node:process'
import test from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { Client } from 'henge-client'

const { traces } = JSON.parse(readFileSync(process.argv[2], 'utf8'))
assert.ok(traces.length > 0)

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
