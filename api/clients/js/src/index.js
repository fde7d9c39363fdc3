// Client for the Henge key-value store, with failover and safe retries.

export { Bucket } from './bucket.js'
export { Client } from './client.js'
export { Conflict, HengeError } from './errors.js'
export { DELETE, UNCHANGED } from './update.js'
export * from './types.js'
