// The JavaScript client in a runtime like the edge runtime of Next.js.

import assert from 'node:assert/strict'
import process from 'node:process'

// Node.js loads its implementation of fetch on first use, and needs the real process for that.
const response = new Response('1', { headers: { 'Henge-Cluster': 'fake', 'Last-Modified': new Date().toUTCString() } })
Object.assign(globalThis, { EdgeRuntime: 'edge-runtime', process: { getBuiltinModule: () => assert.fail('a Node.js API is used') } })
const { Bucket } = await import('henge-client')
globalThis.process = process

const modes = []
const fetch = async (_, { cache }) => modes.push(cache) && response
assert.equal(await new Bucket('http://127.0.0.1:1', 'stock', { fetch }).get('milk'), 1)
assert.deepEqual(modes, ['no-store'])
