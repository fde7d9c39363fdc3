// .ci/clients runs this file with Jest's defaults, which load only CommonJS and run it in another realm.

const { Bucket } = require('henge-client')

test('bytes are sent unchanged', async () => {
  const fetch = jest.fn(async () => new Response(null, { status: 204, headers: { 'Henge-Cluster': 'c', 'Henge-Time': Date.now() } }))
  await new Bucket('http://127.0.0.1:7420', 'carts', { fetch }).put('key', Buffer.from('hi'))
  expect([...fetch.mock.lastCall[1].body]).toEqual([104, 105])
})
