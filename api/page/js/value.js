// One value of the open key.
'use strict'

const maxHexBytes = 256

function valueBox(version, now) {
  return el('div', { 'data-id': version.id, class: version.outdatedOn ? 'value outdated' : 'value' },
    valueHeader(version, now), version.meta && metadataList(version.meta), valueBody(version))
}

function metadataList(meta) {
  const item = ([name, value]) => el('div', {}, el('dt', {}, isolatedText(name), ':'), ' ', el('dd', {}, exactText(value)))
  return el('dl', { class: 'meta mono', 'aria-label': 'Metadata' }, ...Object.entries(meta).map(item))
}

function valueHeader(version, now) {
  // A get never returns an outdated value, so one that is too large for the summary cannot be downloaded.
  const canDownload = !version.outdatedOn || hasData(version)
  return el('p', { class: 'small' },
    version.number && versionTag(version),
    version.outdatedOn && el('b', { class: 'state warn' }, 'outdated, on ', isolatedText(joinWords(version.outdatedOn))),
    el('time', { datetime: version.modified, title: formatTime(version.modified) }, `written ${timeBetween(version.modified, now)} ago`),
    el('span', {}, formatBytes(version.size)),
    el('span', { class: 'soft' }, isolatedText(version.content_type)),
    version.expires_at && el('span', {}, formatExpiry(version.expires_at, now)),
    canDownload && el('button', { type: 'button', onclick: () => download(version) }, 'Download'))
}

const hasData = version => version.base64 != null || version.size === 0

// valueBody shows a value as text, indented if it is JSON, or else its first bytes in hex.
function valueBody(version) {
  if (!hasData(version)) return el('p', { class: 'soft' }, 'Too large to display.')
  if (version.size === 0) return el('p', { class: 'soft' }, 'The value is empty.')

  const data = decodeBase64(version.base64)
  let text = decodeText(data)
  if (text == null) {
    const caption = data.length > maxHexBytes ? `Binary data. Its first ${maxHexBytes} bytes in hexadecimal:` : 'Binary data, in hexadecimal:'
    return el('div', {}, el('p', { class: 'small soft' }, caption), el('pre', { tabindex: 0, class: 'mono' }, hexBytes(data.slice(0, maxHexBytes)).join(' ')))
  }

  if (/json/.test(version.content_type) && isJSON(text)) text = indentJSON(text)
  return el('pre', { tabindex: 0, dir: 'auto', class: 'mono' }, text.replace(/[^\p{L}\p{M}\p{N}\p{P}\p{S}\p{Zs}\n\t\u200c\u200d]/gu, escapeChar))
}

// decodeText returns null for data that is not UTF-8, or has the control characters of a binary format.
function decodeText(data) {
  if (data.some(byte => byte < 9)) return null
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(data).replaceAll('\r\n', '\n')
  } catch {
    return null
  }
}

function isJSON(text) {
  try {
    JSON.parse(text)
    return true
  } catch {
    return false
  }
}

// indentJSON changes only the white space between tokens. Parsing and re-encoding would round large numbers, reorder
// numeric names and drop repeated ones. The indentation is capped, because it grows with the square of the nesting.
function indentJSON(text) {
  let depth = 0
  const newline = () => '\n' + '  '.repeat(Math.min(depth, 16))
  return text.replace(/"(?:[^"\\]|\\.)*"|[[{]\s*[\]}]|[[\]{},:]|\s+/gs, token => {
    switch (token) {
      case '{':
      case '[':
        depth++
        return token + newline()
      case '}':
      case ']':
        depth--
        return newline() + token
      case ',':
        return ',' + newline()
      case ':':
        return ': '
      default:
        return token[0] === '"' ? token : token.replace(/\s/g, '')
    }
  })
}

// download saves a value as a file. A plain link could not send the token.
async function download(version) {
  const { bucket, k } = openKey
  try {
    const data = hasData(version) ? decodeBase64(version.base64 ?? '') : await fetchValue(bucket, k, version)

    // With its own content type, a value could run as a page of this origin.
    const url = URL.createObjectURL(new Blob([data], { type: 'application/octet-stream' }))
    el('a', { href: url, download: k.key ?? 'value' }).click()
    setTimeout(() => URL.revokeObjectURL(url), 60000)
  } catch (error) {
    alert('Cannot download the value: ' + printable(error.message))
  }
}

// fetchValue reads a value from all replicas that respond, because it may be on only one of them.
async function fetchValue(bucket, k, version) {
  const params = new URLSearchParams({ r: explanation.answers.findLast(answer => !answer.error)?.r ?? 'quorum' })
  if (explanation.summary.state !== 'document') params.set('sibling', version.id)
  const response = await apiFetch(`${bucketPath(bucket)}keys/${keyPath(k)}?${params}`, { timeout: 120000 })
  return response.blob()
}
