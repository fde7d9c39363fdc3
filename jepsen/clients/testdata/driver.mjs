// Runs the commands of the conformance suite with the JavaScript client. See driver_test.go.

import { Buffer, isUtf8 } from 'node:buffer'
import process from 'node:process'
import { createInterface } from 'node:readline'
import { Bucket, Client, DELETE, HengeError, UNCHANGED } from 'henge-client'

const config = JSON.parse(process.argv[2])
const client = new Client(config.urls, { token: config.token, timeout: config.timeout_ms })
const leases = new Map() // by token

const toBase64 = data => Buffer.from(data).toString('base64')
const toCamelCase = name => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase())

function decode(command) {
  const key = Buffer.from(command.key ?? '', 'base64')
  const value = Buffer.from(command.value ?? '', 'base64')
  return {
    op: command.op,
    key: isUtf8(key) ? key.toString() : key,
    value: command.op === 'patch' ? JSON.parse(value) : command.op === 'put' ? value : undefined,
    options: Object.fromEntries(Object.entries(command.options).map(([name, option]) => [toCamelCase(name), option])),
  }
}

function encode(result) {
  if (result instanceof HengeError) return { error: result.message, code: result.code, outcome: result.outcome }
  if (result instanceof Error) throw result
  return {
    key: toBase64(result.key ?? ''),
    context: result.context,
    etag: result.etag,
    siblings: result.siblings?.map(s => ({ data: toBase64(s.data), meta: s.meta, expires: s.expiresAt })),
  }
}

// Returns as soon as the lock is held, while its callback waits for the command "unlock".
function lock(bucket, key, options) {
  return new Promise((granted, failed) => {
    const done = bucket.lock(key, lease => new Promise(finish => {
      leases.set(lease.token, { lease, finish, done })
      granted({ token: lease.token })
    }), options)
    done.catch(failed)
  })
}

async function run(command) {
  const bucket = new Bucket(client, command.bucket, { strict: command.strict })
  const { op, key, value, options } = decode(command)
  const items = []
  switch (op) {
    case 'get':
      return encode(await bucket.read(key))
    case 'put':
    case 'patch':
      return encode(await bucket[op](key, value, options))
    case 'delete':
      return encode(await bucket.delete(key, options))
    case 'renew':
      return encode(await bucket.renew(key, options.ttl))
    case 'increment':
      return bucket.update(key, old => ({ count: (old?.count ?? 0) + 1 }))
    case 'create':
      await bucket.create(JSON.parse(atob(command.value)))
      return {}
    case 'remove':
      return bucket.update(key, () => DELETE)
    case 'fence':
      return bucket.update(key, old => old?.count > command.token ? UNCHANGED : { count: command.token })
    case 'lock':
      return lock(bucket, key, options)
    case 'try-lock':
      return lock(bucket, key, { ...options, wait: 0 })
    case 'check':
      return leases.get(command.token).lease.check()
    case 'unlock':
      leases.get(command.token).finish()
      return leases.get(command.token).done
    case 'pid':
      return { pid: process.pid }
    case 'batch':
      for (const item of command.items.map(decode)) items.push({ [item.op]: item.key, value: item.value, ...item.options })
      return { items: (await bucket.batch(items)).map(encode) }
    case 'scan':
      for await (const entry of bucket.scan({ prefix: key, sorted: true })) items.push(encode(entry))
      return { items }
    case 'query':
      for await (const entry of bucket.scan({ index: key, equal: [atob(command.value)] })) items.push(encode(entry))
      return { items }
    case 'watch':
      for await (const { entry } of bucket.changes('start', { prefix: key })) {
        if (entry) items.push(encode(entry))
        if (new Set(items.map(item => item.key)).size === command.count) break
      }
      return { items }
  }
  throw new Error(`unknown operation ${op}`)
}

for await (const line of createInterface({ input: process.stdin })) {
  const command = JSON.parse(line)
  run(command).catch(encode).then(result => console.log(JSON.stringify({ id: command.id, ...result })))
}
process.exit()
