// The busiest keys and clients. A sample is taken only on request, because it costs the nodes some CPU, and a denied one is
// written to the audit log.
'use strict'

$('sample').addEventListener('click', async () => {
  if (!isEnabled($('sample'))) return
  setEnabled($('sample'), false)
  $('top-note').textContent = 'Sampling…'
  try {
    showBusiest(await fetchJSON('v1/cluster/top', { timeout: 10000 }))
  } catch (error) {
    setChildren($('top'))
    $('top-note').textContent = 'Cannot take a sample: ' + printable(error.message)
  }
  setEnabled($('sample'), true)
})

function showBusiest({ keys, tokens, addresses, missing }) {
  const table = (headings, rows) => rows.length > 0 && el('table', {},
    el('thead', {}, el('tr', {}, ...[...headings, 'Share'].map((text, i) => el('th', { scope: 'col', class: i > 0 && 'num' }, text)))),
    el('tbody', {}, ...rows))
  const row = (name, rates, share) => el('tr', {},
    el('td', {}, ...name), ...rates.map(rate => numberCell(rate, formatCount)), numberCell(share, x => (100 * x).toFixed(1) + '%'))
  const keyRow = k => row([linkToKey(k.bucket, k), el('span', { class: 'soft' }, ' in ', isolatedText(k.bucket))], [k.reads, k.writes], k.share)
  const clientTable = (heading, clients) => table([heading, 'Requests/s'], clients.map(c => row([isolatedText(c.name)], [c.requests], c.share)))

  setChildren($('top'), table(['Key', 'Reads/s', 'Writes/s'], keys.map(keyRow)), el('div', {}, clientTable('Caller', tokens), clientTable('Address', addresses)))

  const notes = [`Sampled at ${formatTime(new Date())}.`]
  if (!keys.length) notes.push('No key was busy.')
  if (missing) notes.push(`No data from ${printable(joinWords(missing))}.`)
  $('top-note').textContent = notes.join(' ')
}
