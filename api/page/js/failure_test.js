// The failure test of henge dev: buttons that kill and start nodes, and writes that show what a client sees meanwhile.
'use strict'

const busyNodes = new Set() // the names of the nodes that are being killed or started

function controlButton({ name, running }) {
  const label = running ? 'Kill' : 'Start'
  const onclick = event => {
    if (!isRepeatedClick(event) && !busyNodes.has(name)) controlNode(label.toLowerCase(), name)
  }
  return el('button', { type: 'button', class: !running && 'strong', 'aria-label': `${label} ${name}`, 'aria-disabled': busyNodes.has(name) && 'true', onclick }, label)
}

async function controlNode(action, name) {
  busyNodes.add(name)
  showControlButtons()
  setChildren($('node-error'))
  try {
    await fetchJSON(`dev/${action}/${encodeURIComponent(name)}`, { method: 'POST', timeout: 30000 })
    processOf({ name }).running = action === 'start'
  } catch (error) {
    setChildren($('node-error'), printable(`Cannot ${action} ${name}: ${error.message}`))
  }
  busyNodes.delete(name)
  showControlButtons()
  refresh()
}

// showControlButtons updates the buttons without waiting for the status, which a frozen node can delay.
function showControlButtons() {
  for (const row of $('nodes').rows) {
    const process = processOf({ name: row.dataset.id })
    if (process) setChildren(row.lastElementChild, controlButton(process))
  }
}

const writeWindow = 60000 // in milliseconds
const writeHelp = $('write-summary').textContent

const testWrites = [] // of the last writeWindow; ok is null while a write is in flight
let writeTimer = null
let writeCount = 0

$('write').addEventListener('click', event => {
  if (isRepeatedClick(event)) return
  clearInterval(writeTimer)
  writeTimer = writeTimer ? null : setInterval(sendTestWrite, 100)
  $('write-chart').hidden = false
  $('write').setAttribute('aria-pressed', Boolean(writeTimer))
  $('write').textContent = writeTimer ? 'Stop writes' : 'Start writes (10/s)'
})

async function sendTestWrite() {
  if (testWrites.filter(w => w.ok === null).length > 2) return // browsers allow six connections per host; leave some for polling

  const write = { at: performance.now(), took: null, ok: null }
  testWrites.push(write)
  const request = { method: 'PUT', body: formatTime(new Date()), headers: { 'Content-Type': 'text/plain' } }
  write.ok = await apiFetch(`dev/any/v1/buckets/default/keys/heartbeat-${writeCount++ % 50}`, request).then(() => true, () => false)
  write.took = performance.now() - write.at
}

function showTestWrites() {
  if (!$('write-chart').clientWidth) return
  const now = performance.now()
  while (testWrites.length && now - testWrites[0].at > writeWindow) testWrites.shift()
  drawWriteChart(now)

  const ended = testWrites.filter(w => w.ok !== null)
  const failed = ended.filter(w => !w.ok).length
  const slowest = Math.round(Math.max(...ended.map(w => w.took)))
  const text = `${pluralize(ended.length, 'write')} in the last minute, ${failed || 'none'} failed; the slowest took ${slowest} ms.`
  setChildren($('write-summary'), ended.length ? text : writeHelp)
  $('write-chart').setAttribute('aria-label', ended.length ? text : 'No writes in the last minute')
}

function drawWriteChart(now) {
  const canvas = $('write-chart')
  const { clientWidth: width, clientHeight: height } = canvas
  canvas.width = width * devicePixelRatio
  canvas.height = height * devicePixelRatio
  const g = canvas.getContext('2d')
  g.scale(devicePixelRatio, devicePixelRatio)

  const style = getComputedStyle(document.documentElement)
  const fill = (colour, ...rectangle) => {
    g.fillStyle = style.getPropertyValue(colour).trim()
    g.fillRect(...rectangle)
  }
  fill('--line', 0, height - 1, width, 1)

  // The scale is logarithmic, and a failed write has the full height.
  for (const write of testWrites) {
    const latencyHeight = Math.max(3, 13 * Math.log10(1 + (write.took ?? now - write.at)))
    const barHeight = Math.min(height - 2, write.ok === false ? Infinity : latencyHeight)
    const colour = write.ok === null ? '--soft' : write.ok ? '--good' : '--bad'
    fill(colour, width * (1 - (now - write.at) / writeWindow), height - 1 - barHeight, Math.max(1, width / 600 - 0.6), barHeight)
  }
}
