// The charts of the traffic, and the list of events.
'use strict'

let traffic // the response of cluster/history
let pointerX = null // the pointer's position over a chart, from 0 to 1

const trafficPoller = new Poller({
  action: 'load the history',
  errorIDs: ['history-error', 'events-error'],
  interval: 2000,
  load: () => fetchJSON('v1/cluster/history'),
  show(response) {
    if (!response) return
    traffic = response
    drawCharts()
    showEvents()
  },
})

function showEvents() {
  setChildren($('events'), ...traffic.events.toReversed().map(e => el('li', { 'data-id': e.at },
    el('time', { class: 'soft', datetime: e.at }, formatTime(e.at)),
    el('span', { class: e.warning && 'state warn' }, printable(e.text)))))
}

// valueOf returns null for a sample without a value, which leaves a gap in the chart.
const charts = [
  { name: 'Requests/s', colour: '--accent', format: formatCount, valueOf: (s, seconds) => s.requests / seconds },
  { name: 'Errors/s', colour: '--bad', format: formatCount, valueOf: (s, seconds) => s.errors / seconds },
  { name: 'p99 of the slowest node, per 10 s', colour: '--n3', format: formatMillis, valueOf: s => s.requests ? s.p99_ms : null },
]

for (const chart of charts) {
  const figure = $('charts').appendChild($('chart').content.firstElementChild.cloneNode(true))
  const pointAt = x => {
    pointerX = x
    if (traffic) drawCharts()
  }
  figure.addEventListener('pointermove', event => pointAt((event.clientX - figure.getBoundingClientRect().left) / figure.clientWidth))
  figure.addEventListener('pointerleave', () => pointAt(null))
  chart.figure = figure
}

// drawCharts plots the samples over at least five minutes, with a dashed line at each warning event. Each chart's caption
// has the value under the pointer, or else the latest one.
function drawCharts() {
  const step = traffic.interval_ns / 1e6
  const samples = traffic.samples.map(s => ({ ...s, end: Date.parse(s.at) + step }))
  const to = samples.at(-1)?.end ?? Date.parse(view.at)
  const from = Math.min(samples[0]?.end ?? to, to - 300e3)
  const x = at => (at - from) / (to - from)

  const pointed = pointerX == null ? null : samples.find(s => Math.abs(from + pointerX * (to - from) - s.end) <= step / 2)
  const warnings = traffic.events.filter(e => e.warning).map(e => x(Date.parse(e.at))).filter(at => at >= 0 && at <= 1)
  const axis = { step, from, to, x, warnings, pointed, selected: pointerX == null ? samples.at(-1) : pointed }
  for (const chart of charts) drawChart(chart, samples, axis)

  const notes = []
  if (!samples.length) notes.push('Waiting for the first sample.')
  else notes.push(pointed ? `At ${formatTime(pointed.end)}.` : `Last ${timeBetween(from, to)}.`)
  if (warnings.length) notes.push('Dashed lines mark warnings.')
  if (traffic.missing) {
    const nodes = traffic.missing.length > 3 ? pluralize(traffic.missing.length, 'node') : printable(joinWords(traffic.missing))
    notes.push(`No current data from ${nodes}.`)
  }
  $('history-note').textContent = notes.join(' ')
}

function drawChart({ name, colour, format, valueOf, figure }, samples, { step, from, to, x, warnings, pointed, selected }) {
  const points = samples.map(s => ({ end: s.end, value: valueOf(s, step / 1000) })).filter(p => p.value != null)
  const peak = Math.max(0, ...points.map(p => p.value))

  // Consecutive samples form one line.
  const runs = []
  for (const p of points) {
    if (p.end - runs.at(-1)?.at(-1).end === step) runs.at(-1).push(p)
    else runs.push([p])
  }

  const line = run => run.map(p => `${x(p.end)} ${1 - p.value / (peak || 1)}`).join('L')
  const [area, curve, marks, cursor] = figure.querySelectorAll('path')
  area.setAttribute('d', runs.map(run => `M${x(run[0].end)} 1L${line(run)}V1`).join(''))
  curve.setAttribute('d', runs.map(run => `M${line(run)}h0`).join(''))
  marks.setAttribute('d', warnings.map(at => `M${at} 0V1`).join(''))
  cursor.setAttribute('d', pointed ? `M${x(pointed.end)} 0V1` : '')
  figure.style.setProperty('--c', `var(${peak ? colour : '--soft'})`)

  const value = selected && valueOf(selected, step / 1000)
  const peakText = 'peak ' + (points.length ? format(peak) : '–')
  const texts = [name, value == null ? '–' : format(value), peakText, formatTime(from), formatTime(to)]
  figure.querySelectorAll('span, b, figcaption + p').forEach((e, i) => setChildren(e, texts[i]))
  figure.querySelector('svg').setAttribute('aria-label', `${name} from ${formatTime(from)} to ${formatTime(to)}, ${peakText}`)
}
