// Replays the traces of the update queue in simulated time. The argument is their file.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import process from 'node:process'
import test from 'node:test'

const traces = JSON.parse(readFileSync(process.argv[2], 'utf8')).traces.filter(({ steps }) => !steps.some(step => step.timeout_ms))
assert.ok(traces.length > 0)

// The package exports only its public API. The import of an absolute URL bypasses that.
const { Group, Place } = await import(new URL('update_queue.js', import.meta.resolve('henge-client')))

for (const trace of traces) {
  test(trace.name, async t => {
    let now = 0
    performance.now = () => now
    t.after(() => delete performance.now)
    t.mock.timers.enable()
    const sleep = (ms = 0) => {
      now += ms
      t.mock.timers.tick(ms)
    }

    const queues = new Map()
    const places = {}
    const groups = {}
    const left = {}
    const stopped = []
    const actions = {
      join: (name, { options, uncancellable, alone }) => {
        places[name] = new Place(queues, 'k', { options, canCancel: !uncancellable, isAlone: alone })
      },
      cancel: name => {
        places[name].leave({ hasGivenUp: true })
        left[name] = places[name]
        delete places[name]
      },
      requeue: name => places[name].requeue(),
      unshare: name => { places[name].isAlone = true },
      sleep: (_, { ms }) => sleep(ms),
      read: name => groups[name].beginRead(),
      run: (name, { ms }) => groups[name].run(() => sleep(ms)),
      invite: name => {
        while (groups[name].candidate()) groups[name].candidate().wake({})
      },
      hold: name => places[name].hold(),
      detach: name => groups[name].detach(),
      send: (name, step) => {
        const signal = groups[name].writeSignal(step.for.split(' ').map(writer => places[writer] ?? left[writer]))
        if (signal.aborted) stopped.push(name)
        signal.onabort = () => stopped.push(name)
      },
      abandon: name => groups[name].finish('abandoned'),
      write: name => groups[name].finish('written'),
      skip: name => groups[name].finish('unwritten'),
      reject: name => groups[name].finish('rejected'),
      fail: name => {
        groups[name].recordFailure(new Error('unavailable'))
        groups[name].finish('abandoned')
      },
    }

    for (const [index, step] of trace.steps.entries()) {
      for (const name of (step.who ?? '').split(' ')) await actions[step.do](name, step)

      const turns = { leads: [], follows: [], fails: [], stops: stopped.splice(0) }
      for (const name of Object.keys(places).filter(other => places[other].turn).sort()) {
        const turn = await places[name].wait([])
        if (turn instanceof Group) {
          groups[name] = turn
          turns.leads.push(name)
        } else {
          turns[turn instanceof Error ? 'fails' : 'follows'].push(name)
        }
      }
      for (const [kind, names] of Object.entries(turns)) assert.equal(names.join(' '), step[kind] ?? '', `step ${index}: ${kind}`)
    }

    for (const place of Object.values(places)) place.leave({ hasGivenUp: false })
    assert.equal(queues.size, 0)
  })
}
