// .ci/clients checks this file against the installed declarations, with each of TypeScript's usual module settings.

import { Bucket, DELETE, UNCHANGED, type Lease } from 'henge-client'

export async function checkTypes(stock: Bucket<number>, carts: Bucket<{ state: 'open' | 'paid', items: string[] }>) {
  const count: number = await stock.update('tea', old => (old ?? 0) + 1)
  const left: number | null = await stock.update('tea', old => old === null ? UNCHANGED : old === 1 ? DELETE : old - 1)
  const token: number = await stock.lock('report', async (lease: Lease) => lease.token)
  const { items } = await carts.update('alice', async cart => ({ state: 'paid', items: cart?.items ?? [] }))
  await stock.update('tea', () => DELETE)
  await stock.update('tea', async () => UNCHANGED)
  await carts.patch('alice', [{ drop: ['items'] }, { inc: { visits: BigInt(1) } }])
  await carts.batch([{ patch: 'alice', value: [{ set: { state: 'open' } }] }])

  // @ts-expect-error: the function must return a value
  await stock.update('tea', () => {})
  // @ts-expect-error: a TTL is an option
  await stock.put('tea', 1, 60_000)
  return [count, left, token, items]
}
