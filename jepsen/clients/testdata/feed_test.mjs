// Cursors and expiry events in the feeds of the JavaScript client. The argument is the URL of a node.

import assert from 'node:assert/strict'
import process from 'node:process'
import test from 'node:test'
import { Bucket } from 'henge-client'

const url = process.argv[2]

// Serves a feed that breaks after a heartbeat. Its change is named after the cursor of the request.
async function fetchQuietFeed(to, { headers }) {
  const key = new URL(to).searchParams.get('since')
  const change = JSON.stringify({ event: 'change', key, deleted: true, cursor: 'old' })
  const heartbeat = headers.has('Feed-Progress') ? JSON.stringify({ event: 'cursor', cursor: 'recent' }) : ''
  return new Response(`${change}\n${heartbeat}\n`, { headers: { 'Henge-Cluster': 'fake' } })
}

async function take(count, feed) {
  const changes = []
  for await (const change of feed) {
    if (changes.push(change) === count) return changes
  }
}

test('a quiet feed resumes from its heartbeat', async () => {
  const changes = await take(2, new Bucket(url, 'flags', { fetch: fetchQuietFeed }).changes('start'))
  assert.deepEqual(changes.map(c => c.key), ['start', 'recent'])
})

test('progress yields the cursor', async () => {
  const flags = new Bucket(url, 'flags', { fetch: fetchQuietFeed })
  const changes = await take(2, flags.changes('start', { progress: true }))
  assert.deepEqual(changes.map(c => [c.event, c.cursor]), [['change', 'old'], ['cursor', 'recent']])
})

test('expiries', { timeout: 60_000 }, async () => {
  const carts = await new Bucket(url, 'expiring').create({ changes: true, expiries: true })
  await carts.put('kept', 1)
  await carts.put('abandoned', 1, { ttl: '1s' })

  const [change] = await take(1, carts.changes('now', { expiries: true }))
  assert.deepEqual([change.key, change.expired], ['abandoned', true])
})
