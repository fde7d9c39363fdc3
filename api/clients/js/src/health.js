// Health checks, which run in the background so that no call pays for finding out that a fault persists. Times are in
// milliseconds.

import { Exchange, parseRecord } from './exchange.js'
import { decodeText } from './wire.js'

/** @import { Client, Node } from './client.js' */

const CHECK_TIMEOUT = 700
// The least time between two checks of a node, and the silence after which a listing starts one.
export const CHECK_INTERVAL = 500

/** @param {Client} client */
export function checkUnhealthyNodes(client) {
  for (const node of client.nodes) {
    if (!node.isHealthy) checkNode(client, node)
  }
}

/**
 * Checks a node after a failed attempt. If a slow DNS lookup may be the cause, the check waits until a call has
 * succeeded, because Node.js runs only two lookups at a time, and the retry needs one of them.
 * @param {Client} client
 * @param {Node} node
 */
export function checkFailedNode(client, node) {
  if (mayLookupsBeSlow(client, node) && client.nodes.length > 1) node.isHealthy = false
  else checkNode(client, node)
}

/**
 * Reports whether a node has a host name, and no recent response shows that lookups work.
 * @param {Client} client
 * @param {Node} node
 */
export function mayLookupsBeSlow(client, node) {
  return node.hasHostName && !client.nodes.some(other => other.connections.mayBeOpen)
}

/**
 * Records whether a node responds, and reaches at least half of the members. It does nothing if the node has just been
 * checked or there is no other to choose, and never rejects.
 * @param {Client} client
 * @param {Node} node
 */
export async function checkNode(client, node) {
  if (client.nodes.length === 1 || performance.now() < node.checkDue) return
  node.checkDue = Infinity

  const { closed } = client
  const exchange = new Exchange(client, node, [closed], since => since + CHECK_TIMEOUT)
  try {
    const response = await exchange.send('/v1/cluster/layout', { headers: {}, cache: 'no-store' })
    /** @type {{up: boolean}[]} */
    const members = parseRecord(node, decodeText(await exchange.readBody(response))).nodes ?? []
    node.isHealthy = 2 * members.filter(member => member.up).length >= members.length
    if (node.isHealthy) node.passedAt = performance.now()
  } catch {
    if (closed.aborted) return

    // Only a timeout fails, because a proxy may not expose the layout, and other faults cost a call no time.
    node.isHealthy = !exchange.hasTimedOut
    if (exchange.hasTimedOut) node.silentAt = performance.now()
  } finally {
    node.checkDue = performance.now() + CHECK_INTERVAL
  }
}
