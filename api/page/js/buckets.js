// The table of buckets.
'use strict'

const maxBucketRows = 50

let usage // the response of cluster/usage

const usagePoller = new Poller({
  action: 'load the sizes',
  errorIDs: ['usage-error'],
  interval: 5000,
  load: () => fetchJSON('v1/cluster/usage'),
  show(response) {
    usage = response
    showBuckets()
  },
})

$('filter').addEventListener('input', showBuckets)

// showBuckets lists the largest buckets that match the filter.
function showBuckets() {
  const used = new Map(usage?.buckets.map(u => [u.name, usage.coverage && !u.size_unknown ? u : { ...u, keys: null, bytes: null }]))
  const matches = buckets
    .filter(b => b.name.toLowerCase().includes($('filter').value.toLowerCase()))
    .map(b => ({ ...b, ...used.get(b.name) }))
    .sort((a, b) => (b.bytes ?? 0) - (a.bytes ?? 0))

  // The rows keep their order while the pointer is over them, so that no link moves from under it.
  if (isPointerOver($('buckets'))) {
    const positions = new Map([...$('buckets').rows].map((row, i) => [row.dataset.id, i]))
    const positionOf = b => positions.get(b.name) ?? positions.size
    matches.sort((a, b) => positionOf(a) - positionOf(b))
  }
  setChildren($('buckets'), ...matches.slice(0, maxBucketRows).map(bucketRow))

  const notes = []
  if (!matches.length) notes.push('No bucket matches.')
  if (matches.length > maxBucketRows) notes.push(`The ${maxBucketRows} largest of ${pluralize(matches.length, 'bucket')}.`)
  notes.push('Sizes count one uncompressed copy.')
  if (usage?.estimated) notes.push('They are estimates (~), because some replicas could not be counted.')
  if (matches.some(b => b.size_unknown)) notes.push('A dash marks a size that is not known yet.')
  notes.push('Each node counts requests from its own start.')
  setChildren($('bucket-note'), notes.join(' '))
}

function bucketRow(b) {
  const estimate = format => x => (usage.estimated ? '~' : '') + format(x)
  const settings = describeSettings(b)
  return el('tr', { 'data-id': b.name },
    el('th', { scope: 'row' }, linkToBucket(b.name), el('div', { class: 'why less' }, settings)),
    numberCell(b.keys, estimate(formatCount)),
    numberCell(b.bytes, estimate(formatBytes)),
    b.quota_bytes ? quotaCell(b) : numberCell(null),
    numberCell(b.requests, formatCount, 'more'),
    numberCell(b.errors, formatCount, 'more'),
    el('td', { class: 'more' }, settings))
}

function quotaCell(b) {
  const share = b.bytes / b.quota_bytes
  return el('td', { class: share >= 1 ? 'num state bad' : 'num' },
    b.bytes != null && `${Math.floor(100 * share)}% of `, formatBytes(b.quota_bytes), progressBar(share))
}

function describeSettings(b) {
  const settings = [
    b.linearizable ? 'linearizable' : { lww: 'last write wins', merge: 'CRDT merge' }[b.policy] ?? b.policy,
    b.ttl !== 'none' && 'TTL ' + b.ttl.replace(/(?<=[hm])0[ms]/g, ''),
    b.strict && !b.linearizable && 'strict quorum',
    b.name.includes('~') && 'partition keys',
    b.indexes && pluralize(b.indexes, 'index', 'indexes'),
    b.coordinator && 'coordinator ' + b.coordinator,
    b.changes && 'change feed',
    b.expiries && 'expiry events',
    b.owner && 'owner ' + b.owner,
  ]
  return printable(settings.filter(Boolean).join(' · '))
}

// setOptions fills a menu with names, after the given first option, and selects one of them.
function setOptions(menu, names, selected, first = null) {
  setChildren(menu, first, ...names.map(name => el('option', { 'data-id': name, value: name }, printable(name))))
  if (menu.value !== selected) menu.value = selected
}
