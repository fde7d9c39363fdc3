// No call of the JavaScript client drops an option silently. The argument is the OpenAPI document.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import process from 'node:process'
import test from 'node:test'
import { Bucket } from 'henge-client'

const findNames = (file, pattern) => Array.from(readFileSync(file, 'utf8').matchAll(pattern), match => match[1])
const source = name => new URL(name, import.meta.resolve('henge-client'))

// Users also try the names of the HTTP interface.
const NAMES = new Set([
  ...findNames(process.argv[2], /name: (\w+),?\s+in: query/g),
  ...findNames(source('types.js'), /@property .*?\} \[(\w+)\]/g),
  ...findNames(source('bucket.js'), /(\w+)\?: /g),
])
const SAMPLES = ['7s', 7000, ['7']]
const LISTINGS = [{}, { from: '0' }, { after: '0' }, { index: 'ix' }, { index: 'ix', equal: ['a'] }]

// Each call has a method, its arguments, and the options to which the test adds one.
const CALLS = [
  ...['create', 'indexes'].map(method => [method, []]),
  ...['get', 'read', 'delete', 'dropIndex', 'changes'].map(method => [method, ['k']]),
  ...['keys', 'scan'].flatMap(method => LISTINGS.map(options => [method, [], options])),
  ...['put', 'patch'].map(method => [method, ['k', {}]]),
  ...['update', 'lock'].map(method => [method, ['k', () => 1]]),
  ...[{ get: 'k' }, { put: 'k', value: 1 }].map(item => ['batch', null, item]),
  ['batch', [[{ get: 'k' }]]],
  ['ensureIndex', ['ix', ['a']]],
  ['renew', ['k', 1]],
]

// These take effect in the client, and have tests of their own.
const LOCAL_OPTIONS = ['changes progress', 'lock wait']

const warnings = new Set()
console.warn = message => warnings.add(message)
crypto.getRandomValues = bytes => bytes

/** Returns what a call sends. Without arguments, the options are those of a batch item. */
async function requestsOf(method, args, options) {
  const requests = []
  const record = async (target, { headers, body }) => {
    headers.delete('Update-Age')
    requests.push(target, ...headers, body)
    const code = headers.has('Read-Intent') ? 'not_found' : 'bad_value' // so that an update reaches its write
    return Response.json({ status: 400 }, { status: 400, headers: { 'Henge-Problem': code } })
  }

  try {
    const bucket = new Bucket('http://127.0.0.1:1', 'b', { fetch: record })
    const result = args ? bucket[method](...args, options) : bucket.batch([options])
    await (result.next?.() ?? result)
  } catch (error) {
    if (!(error instanceof TypeError) && error.code !== 'bad_value') throw error
  }
  return requests.join()
}

test('each option is sent, rejected or warned about', async () => {
  const methods = Object.getOwnPropertyNames(Bucket.prototype).filter(name => name !== 'constructor')
  assert.deepEqual(new Set(CALLS.map(([method]) => method)), new Set(methods))
  assert.ok(NAMES.has('eq') && NAMES.has('ifMatch'))

  const dropped = new Set()
  for (const [method, args, base = {}] of CALLS) {
    const plain = await requestsOf(method, args, base)
    assert.ok(plain)
    assert.equal(await requestsOf(method, args, base), plain)

    for (const name of NAMES) {
      if (name in base || plain.includes(`${name}=true`)) continue

      warnings.clear()
      for (const value of SAMPLES) {
        const requests = await requestsOf(method, args, { ...base, [name]: value })
        if (warnings.size > 0) break
        if (requests === plain) dropped.add(`${method} ${name}`)
      }
    }
  }
  assert.deepEqual([...dropped].sort(), LOCAL_OPTIONS)
})
