// The table of nodes, and the progress of a rebalance.
'use strict'

const isUp = m => m.health === 'up'
const degradedOf = m => view.verdict.degraded?.find(d => d.node === m.id && d.condition !== 'long link')
const viewOf = m => view.nodes.find(n => n.id === m.id) ?? {}
const sortedMembers = () => (status?.members ?? []).toSorted((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }))
const processOf = m => dev?.nodes.find(n => n.name === m.name)

const colourIndex = new Map() // by node ID, so that colours stay stable when the membership changes

function nodeColour(id) {
  for (const m of sortedMembers()) {
    if (!colourIndex.has(m.id)) colourIndex.set(m.id, colourIndex.size)
  }
  return `var(--n${(colourIndex.get(id) ?? 7) % 8})`
}

// memberState returns a member's state, as henge status words it, and its severity.
function memberState(m) {
  const seen = viewOf(m)
  const warn = label => ({ label, severity: 'warn' })
  if (degradedOf(m)) return warn(degradedOf(m).condition)
  if (seen.network_fault || seen.reached_by && !isUp(m)) return warn('not reached')
  if (m.health === 'leaving') return { label: 'stopped', severity: 'bad' }
  if (!isUp(m)) return { label: { silent: 'unresponsive', secret: 'different secret' }[m.cause] ?? m.health, severity: 'bad' }
  if (seen.status?.ready === false) return warn('not ready')
  return m.going ? warn('leaving') : { label: 'up', severity: 'good' }
}

function showNodes() {
  setChildren($('nodes'), ...sortedMembers().map(m => {
    const state = memberState(m)
    if (m.since && !isUp(m) && !degradedOf(m)) state.label += ' for ' + timeBetween(m.since, view.at)
    return nodeRow(m, { ...state, isDown: !isUp(m) }, viewOf(m))
  }))
}

// showNodesWithoutView lists the nodes without figures, because no status is available. downLabel returns the state of a node
// that is known to have failed.
function showNodesWithoutView(downLabel) {
  const members = status?.members?.length ? sortedMembers() : dev?.nodes ?? []
  setChildren($('nodes'), ...members.map(m => {
    const label = downLabel(m)
    return nodeRow(m, label ? { label, severity: 'bad', isDown: true } : { label: 'unknown', severity: 'warn' }, {})
  }))
}

function nodeRow(m, state, seen) {
  const figures = seen.figures ?? {}
  const version = seen.status && printable(seen.status.version)
  const uptime = figures.uptime_ns && formatDuration(figures.uptime_ns / 1e9)
  const memory = figures.memory_bytes && formatBytes(figures.memory_bytes)

  // Elements of the class less replace the columns that a narrow window hides.
  return el('tr', { 'data-id': m.name, class: state.isDown && 'down', style: '--c:' + nodeColour(m.id) },
    el('th', { scope: 'row', title: printable(m.http ?? m.rpc ?? '') },
      el('span', { class: 'dot' }), isolatedText(m.name), m.zone ? el('span', { class: 'soft small more' }, ' ', isolatedText(m.zone)) : null),
    el('td', { class: 'state ' + state.severity },
      state.label, uptime && state.severity === 'good' ? el('span', { class: 'less' }, ' for ' + uptime) : null,
      el('div', { class: seen.error ? 'why' : 'why less' }, printable(seen.error ?? [version, memory].filter(Boolean).join(', ')))),
    el('td', { class: 'extra' }, version || '–'),
    numberCell(uptime, String, 'extra'),
    numberCell(memory, String, 'extra'),
    numberCell(figures.reads, formatCount, 'more'),
    numberCell(figures.writes, formatCount, 'more'),
    numberCell(uptime && (figures.errors_total ?? 0), formatCount, 'more'),
    latencyCell(figures, seen.id && degradedOf(m)),
    numberCell(m.partitions, formatCount, 'extra'),
    seen.figures && figures.data_bytes == null ? el('td', { class: 'num more soft' }, 'counting') : numberCell(figures.data_bytes, formatBytes, 'more'),
    numberCell(figures.disk_free_bytes, formatBytes, 'more'),
    numberCell(seen.status?.hints.count, formatCount))
}

// latencyCell shows a node's p99 latency. A slow node cannot measure the time for which it was not running, so its cell
// shows the longest response time that its peers measured.
function latencyCell(figures, degraded) {
  const own = figures.reads + figures.writes > 0 ? figures.p99_ms : 0
  if (degraded?.condition !== 'slow') return numberCell(own || null, formatMillis, 'more')
  return el('td', { class: 'num more state warn' }, formatMillis(Math.max(own, degraded.latency_ns / 1e6)), el('div', { class: 'why' }, 'seen by peers'))
}

function showRebalance() {
  const { change } = layout
  const membership = status.automatic_membership ? ' Membership is automatic.' : ''
  if (!change) {
    const text = `${layout.partitions} partitions with ${pluralize(status.replicas, 'replica')} each.${membership} No rebalance is in progress.`
    setChildren($('change'), el('p', { class: 'soft small' }, text, dev && ' Add a node to start one:'), dev && copyableCommand(devCommand('add')))
    return
  }

  const title = (change.reverting ? 'Reverting the rebalance' : 'Rebalancing') + (change.paused ? ' (paused)' : '')
  const transfer = n => [
    el('p', { class: 'small transfer' },
      isolatedText(n.name), ` ${n.done} of ${n.partitions}`, n.moved ? `, ${formatBytes(n.moved)} received` : null, n.silent && ', unresponsive'),
    progressBar(n.done / (n.partitions || 1)),
  ]
  setChildren($('change'),
    el('p', {}, `${title}: ${change.phases?.[''] ?? 0} of ${pluralize(change.partitions, 'partition')} done.${membership}`),
    ...(change.nodes ?? []).flatMap(transfer),
    ...(change.waiting ?? []).map(reason => el('p', { class: 'small soft' }, 'Waiting: ' + printable(reason.split('\n')[0]))))
}

const progressBar = share => el('div', { class: 'bar' }, el('i', { style: `width:${Math.min(100, 100 * share || 0)}%` }))
