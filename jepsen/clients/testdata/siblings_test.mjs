// Adds an item to a cart that has siblings. The argument is the URL of a node, and the caller checks the result.

import process from 'node:process'
import { Bucket } from 'henge-client'

const merge = siblings => [...new Set(siblings.flat())].sort()
const carts = new Bucket(process.argv[2], 'carts', { merge })
await carts.update('carol', cart => merge([cart ?? [], ['bread']]))
