// The failure test of henge dev: buttons that kill and start nodes, and writes that show what a client sees meanwhile.
'use strict'

const busyNodes = new Set() // the names of the nodes that are being killed or started
const listedNodes = new Set() // the names of all nodes that have had a button
let testError = null // the error that is on the screen

// showFailureTest shows a button for each process. A removed node leaves a gap, so that no other button takes its place.
function showFailureTest() {
  for (const { name } of dev.nodes) listedNodes.add(name)
  setChildren($('node-buttons'), ...[...listedNodes].map(name => processOf({ name }) ? controlButton(processOf({ name })) : el('span')))
}

function controlButton({ name, running }) {
  const label = `${running ? 'Kill' : 'Start'} ${name}`
  const onclick = event => {
    if (!isRepeatedClick(event) && !busyNodes.has(name)) controlNode(running ? 'kill' : 'start', name)
  }
  return el('button', { type: 'button', 'data-id': name, class: !running && 'strong', 'aria-label': label, 'aria-disabled': busyNodes.has(name) && 'true', onclick }, label)
}

async function controlNode(action, name) {
  busyNodes.add(name)
  showFailureTest()
  clearTestError()
  try {
    await fetchJSON(`dev/${action}/${encodeURIComponent(name)}`, { method: 'POST', timeout: 30000 })
    processOf({ name }).running = action === 'start'
  } catch (error) {
    showTestError(`${action} ${name}`, error)
  }
  busyNodes.delete(name)
  showFailureTest()
  refresh()
}

function showTestError(action, error) {
  testError = error
  if (error.status !== 401) {
    setChildren($('test-error'), printable(`Cannot ${action}: ${error.message}`))
    return
  }
  setChildren($('test-error'), printable(`Cannot ${action}: that needs the token of henge dev. Sign in below with the output of this command:`),
    copyableCommand('cat ' + dev.token_file))
}

function clearTestError() {
  testError = null
  setChildren($('test-error'))
}

const writeWindow = 60000 // in milliseconds
const writeHelp = $('write-summary').textContent

const testWrites = [] // of the last writeWindow; ok is null while a write is in flight
let writeTimer = null
let writeCount = 0

$('write').addEventListener('click', event => {
  if (isRepeatedClick(event)) return
  clearTestError()
  setWriting(!writeTimer)
})

function setWriting(isWriting) {
  clearInterval(writeTimer)
  writeTimer = isWriting ? setInterval(sendTestWrite, 100) : null
  $('write-chart').hidden = !isWriting && !testWrites.length
  $('write').setAttribute('aria-pressed', isWriting)
  $('write').textContent = isWriting ? 'Stop writes' : 'Start writes (10/s)'
}

async function sendTestWrite() {
  if (testWrites.filter(w => w.ok === null).length > 2) return // browsers allow six connections per host; leave some for polling

  const write = { at: performance.now(), took: null, ok: null }
  testWrites.push(write)
  const request = { method: 'PUT', body: formatTime(new Date()), headers: { 'Content-Type': 'text/plain' } }
  write.error = await apiFetch(`dev/any/v1/buckets/default/keys/heartbeat-${writeCount++ % 50}`, request).then(() => null, error => error)
  write.ok = !write.error
  write.took = performance.now() - write.at

  // A write that henge dev has denied says nothing about the cluster.
  if (write.error?.status === 401) {
    testWrites.splice(testWrites.indexOf(write), 1)
    setWriting(false)
    showTestError('send writes', write.error)
  }
}

function showTestWrites() {
  if (!$('write-chart').clientWidth) return
  const now = performance.now()
  while (testWrites.length && now - testWrites[0].at > writeWindow) testWrites.shift()
  drawWriteChart(now)

  const ended = testWrites.filter(w => w.ok !== null)
  const failed = ended.filter(w => !w.ok).length
  const slowest = Math.round(Math.max(...ended.map(w => w.took)))
  const reason = failed ? ' Latest failure: ' + printable(ended.findLast(w => !w.ok).error.message) : ''
  const text = `${pluralize(ended.length, 'write')} in the last minute, ${failed || 'none'} failed; the slowest took ${slowest} ms.${reason}`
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
