// Calls of the JavaScript client beside open streams. The arguments are a node's URL and the numbers of feeds and scans.

import { Bucket, Client } from 'henge-client'

// Returns the bucket, whose streams stay open.
async function runBesideStreams(url, { feeds, scans }) {
  const client = new Client(url)
  const bucket = await new Bucket(client, 'streams').create({ policy: 'lww', changes: true })
  const locks = await new Bucket(client, 'streams-locks').create({ policy: 'siblings' })
  const large = 'x'.repeat(100_000)
  for (let i = 0; i < 10; i++) await bucket.put(`large/${i}`, large)

  globalThis.streams = [] // so that garbage collection closes none
  const keepOpen = stream => globalThis.streams.push(stream) && stream.next()
  await locks.lock('lock', async () => {
    for (let i = 0; i < feeds; i++) await keepOpen(bucket.changes('start', { prefix: `watched/${i}` }))
    for (let i = 0; i < scans; i++) await keepOpen(bucket.scan({ prefix: 'large/' }))

    await bucket.put('large/new', large)
    const [, read] = await bucket.batch([{ put: 'a', value: 1 }, { get: 'large/new' }])
    if (read.value !== large) throw new Error(`the batch returned ${read}`)
    await Promise.all(Array.from({ length: 32 }, (_, i) => bucket.update(`count/${i}`, n => (n ?? 0) + 1)))
    await new Promise(resolve => setTimeout(resolve, 3000)) // the lease lasts this long only if it is renewed
  }, { ttl: '3s' })
  return bucket
}

// Only for Node.js.
const { argv, exit } = await import('node:process')
await runBesideStreams(argv[2], { feeds: Number(argv[3]), scans: Number(argv[4]) })
exit()
