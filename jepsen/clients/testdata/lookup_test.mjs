// Calls of the JavaScript client while the first name server is dead. The argument is the URL of a node.

import assert from 'node:assert/strict'
import dns from 'node:dns'
import process from 'node:process'
import test from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Bucket } from 'henge-client'

const LOOKUP_TIME = 5000
const { port } = new URL(process.argv[2])

// Node.js runs two lookups at a time, and cannot cancel one. Each domain stands for another process.
const resolvers = {}
dns.lookup = (host, { all }, done) => {
  const busyUntil = resolvers[host.split('.')[1]] ??= [0, 0]
  busyUntil.push(Math.max(busyUntil.shift(), performance.now()) + LOOKUP_TIME)
  const answer = all ? [[{ address: '127.0.0.1', family: 4 }]] : ['127.0.0.1', 4]
  if (process.env.DEBUG) console.log(host, Math.round(performance.now()))
  sleep(busyUntil[1] - performance.now(), null, { ref: false }).then(() => done(null, ...answer))
}

const calls = {
  get: bucket => bucket.get('key'),
  put: bucket => bucket.put('key', 1),
}

test('calls succeed, late', { concurrency: true }, t => Promise.all([1, 3].flatMap(urls => Object.entries(calls).map(([name, call]) => {
  const bucket = new Bucket(Array.from({ length: urls }, (_, i) => `http://n${i}.${name}${urls}.localhost:${port}`), 'sessions')
  return t.test(`${name} with ${urls} URLs`, async () => { for (let i = 0; i < 3; i++) await assert.doesNotReject(call(bucket)) })
}))))
