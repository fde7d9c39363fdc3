// Runs a scenario of libraries_test.go: node libraries.js LIBRARY URL URL URL
const { once } = require('node:events')
const Redis = require('ioredis')

const [name, ...urls] = process.argv.slice(2)
const hour = 3600_000
const limit = 5

// runLimiter builds one limiter per node. Each is a function that sends a request, and returns whether it was admitted.
async function runLimiter(newLimiter) {
  const limiters = await Promise.all(urls.map(newLimiter))
  const words = []
  for (let i = 0; i < 9; i++) words.push(await limiters[i % urls.length]() ? 'admitted' : 'limited')
  return words
}

function isAdmitted(status) {
  if (status !== 200 && status !== 429) throw new Error(`unexpected status ${status}`)
  return status === 200
}

const libraries = {
  'rate-limiter-flexible': () => runLimiter(url => {
    const { RateLimiterRedis, RateLimiterRes } = require('rate-limiter-flexible')
    const limiter = new RateLimiterRedis({ storeClient: new Redis(url), points: limit, duration: hour / 1000 })
    return () => limiter.consume(name).then(() => true, rejection => {
      if (rejection instanceof RateLimiterRes) return false
      throw rejection
    })
  }),

  'express-rate-limit': () => runLimiter(async url => {
    const { rateLimit } = require('express-rate-limit')
    const { RedisStore } = require('rate-limit-redis')
    const client = await require('redis').createClient({ url }).connect()
    const store = new RedisStore({ sendCommand: (...args) => client.sendCommand(args) })

    const app = require('express')()
    app.use(rateLimit({ windowMs: hour, limit, store }))
    app.get('/', (request, response) => response.end())
    const server = app.listen(0, '127.0.0.1')
    await once(server, 'listening')
    return async () => isAdmitted((await fetch(`http://127.0.0.1:${server.address().port}/`)).status)
  }),

  'fastify-rate-limit': () => runLimiter(async url => {
    const app = require('fastify')()
    await app.register(require('@fastify/rate-limit'), { max: limit, timeWindow: hour, redis: new Redis(url) })
    app.get('/', async () => '')
    return async () => isAdmitted((await app.inject('/')).statusCode)
  }),

  async redlock() {
    const Redlock = require('redlock')
    const clients = urls.map(url => new Redis(url))
    const [first, second] = clients.map(client => new Redlock([client], { retryCount: 0 }).on('clientError', fail))
    const trySecond = () => second.lock(name, hour).then(() => 'acquired', () => 'refused')

    const lock = await first.lock(name, hour)
    const words = ['acquired', await trySecond()]

    await lock.extend(2 * hour)
    words.push(await clients[2].pttl(name) > hour ? 'extended' : 'unchanged')

    await lock.unlock()
    return [...words, 'released', await trySecond()]
  },

  async 'redis-semaphore'() {
    const { Mutex } = require('redis-semaphore')
    const clients = urls.map(url => new Redis(url))
    let isReleasing = false // a refresh that races with the release reports the lock as lost
    const options = { lockTimeout: hour, refreshInterval: 50, acquireAttemptsLimit: 1, onLockLost: error => isReleasing || fail(error) }
    const [first, second] = clients.map(client => new Mutex(client, name, options))
    const tryAcquire = async mutex => await mutex.tryAcquire() ? 'acquired' : 'refused'

    const words = [await tryAcquire(first), await tryAcquire(second)]

    // The mutex extends itself in the background.
    const expiry = () => clients[2].pexpiretime(`mutex:${name}`)
    const before = await expiry()
    const deadline = Date.now() + 60_000
    while (await expiry() === before && Date.now() < deadline) await new Promise(resolve => setTimeout(resolve, 20))
    words.push(await expiry() > before ? 'extended' : 'unchanged')

    isReleasing = true
    await first.release()
    return [...words, 'released', await tryAcquire(second)]
  },
}

function fail(error) {
  console.error(error)
  process.exit(1)
}

libraries[name]().then(words => process.stdout.write(words.join(' ') + '\n', () => process.exit(0)), fail)
