// A single-file Henge client for browsers, Node, Deno and Bun. Copy it into your project.
//
//   const carts = new Bucket('http://127.0.0.1:7420', 'carts', { merge: carts => [...new Set(carts.flat())].sort() })
//   await carts.update('alice', cart => [...new Set([...cart ?? [], 'milk'])].sort())
//   for await (const change of carts.changes()) console.log(change.key)

// Conflict is thrown when a key has siblings and no merge function was given. Its cause holds the values.
export class Conflict extends Error {}

// Bucket reads and writes JSON values. The optional merge function reduces an array of siblings to one value.
export class Bucket {
  constructor(node, name, { merge, token } = {}) {
    this.url = `${node}/v1/buckets/${encodeURIComponent(name)}`
    this.merge = merge
    this.headers = token ? { Authorization: `Bearer ${token}` } : {}
  }

  // get returns the key's value, or null if it has none.
  async get(key) { return (await this.#read(key)).value }

  // put stores a value. Given the causal context of a read, it replaces only the versions that the read returned.
  async put(key, value, context) {
    const headers = { 'Content-Type': 'application/json', ...context && { 'Henge-Context': context } }
    await this.#send(`/keys/${encodeURIComponent(key)}`, { method: 'PUT', body: JSON.stringify(value), headers })
  }

  // update reads the key and stores change(value), passing null if the key is absent. The write is conditional, so
  // change runs again if the key was written in the meantime.
  async update(key, change) {
    for (let attempt = 0; attempt < 1000; attempt++) {
      const { value, context, etag } = await this.#read(key)
      const condition = etag ? { 'If-Match': etag } : { 'If-None-Match': '*' }
      const headers = { 'Content-Type': 'application/json', 'Henge-Context': context, ...condition }
      const body = JSON.stringify(await change(value))
      const response = await this.#send(`/keys/${encodeURIComponent(key)}`, { method: 'PUT', body, headers })
      await response.arrayBuffer()
      if (response.status !== 412) return
    }
    throw new Error(`update ${key}: too many concurrent writes`)
  }

  async delete(key) { await this.#send(`/keys/${encodeURIComponent(key)}`, { method: 'DELETE' }) }

  // changes yields the change feed's events: change, reset and current (see docs/changes.md). It does not reconnect;
  // after an error, call it again with the last event's cursor.
  async *changes(since = 'now') {
    const response = await this.#send(`/changes?values=true&since=${encodeURIComponent(since)}`)
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader()
    try {
      for (let rest = '', part; !(part = await reader.read()).done;) {
        const lines = (rest + part.value).split('\n')
        rest = lines.pop()
        for (const line of lines) if (line) yield JSON.parse(line) // blank lines are keep-alives
      }
      throw new Error('change feed closed by the server')
    } finally {
      await reader.cancel()
    }
  }

  async #read(key) {
    const response = await this.#send(`/keys/${encodeURIComponent(key)}`)
    const context = response.headers.get('Henge-Context')
    if (response.status === 404) return { value: null, context }
    let value = await response.json()
    if (response.status === 300) {
      const bytes = text => Uint8Array.from(atob(text), char => char.charCodeAt(0))
      const values = value.siblings.map(s => JSON.parse(new TextDecoder().decode(bytes(s.base64))))
      if (!this.merge) throw new Conflict(`${key} has ${values.length} siblings`, { cause: values })
      value = this.merge(values)
    }
    return { value, context, etag: response.headers.get('ETag') }
  }

  async #send(path, { headers, ...options } = {}) {
    const response = await fetch(this.url + path, { ...options, headers: { ...this.headers, ...headers } })
    if (response.ok || [300, 412].includes(response.status) || response.headers.get('Henge-Problem') === 'not_found') return response
    throw new Error(`${options.method ?? 'GET'} ${path}: ${response.status} ${await response.text()}`)
  }
}
