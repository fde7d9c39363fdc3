// The change feed of one bucket.
'use strict'

const maxFeedRows = 60

let feed = null // the followed bucket, the cursor, the latest change of each key, and how to stop the stream

$('follow').addEventListener('change', () => {
  feed?.stop.abort()
  feed = $('follow').value ? { bucket: $('follow').value, cursor: 'now', hasValues: true, changes: new Map() } : null
  setChildren($('feed-error'))
  followFeed()
  showFeed()
})

function showFeedMenu() {
  const names = buckets.filter(b => b.changes).map(b => b.name)
  if (feed && !names.includes(feed.bucket)) {
    feed.stop.abort()
    feed = null
  }
  setOptions($('follow'), names, feed?.bucket ?? '', el('option', { value: '' }, 'Select a bucket'))
  $('following').hidden = !names.length
  showFeed()
}

// followFeed streams the feed from its cursor, and reconnects until it is stopped or rejected.
async function followFeed() {
  const followed = feed
  if (!followed) return
  followed.stop?.abort()
  followed.stop = new AbortController()
  const { signal } = followed.stop

  while (!signal.aborted) {
    try {
      await readFeed(followed, signal)
    } catch (error) {
      if (signal.aborted) return
      const isRejected = error.status >= 400 && error.status < 500
      setChildren($('feed-error'), printable(`${isRejected ? 'Cannot follow the feed' : 'Reconnecting to the feed'}: ${error.message}`))
      if (isRejected) return
    }
    await new Promise(resolve => setTimeout(resolve, 1000))
  }
}

// readFeed reads one response. It uses NDJSON, because EventSource cannot send a token.
async function readFeed(followed, signal) {
  const params = new URLSearchParams({ values: followed.hasValues, since: followed.cursor })
  const response = await apiFetch(`${bucketPath(followed.bucket)}changes?${params}`, { signal, headers: { 'Feed-Progress': 'true' } })
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader()
  setChildren($('feed-error'))

  for (let rest = ''; ;) {
    const { value, done } = await reader.read()
    if (done) return
    const lines = (rest + value).split('\n')
    rest = lines.pop()
    for (const line of lines) {
      if (line.trim()) recordEvent(followed, JSON.parse(line))
    }

    if (followed.hasValues && [rest, ...lines].some(line => line.length > 2 * maxPreviewBytes)) {
      followed.hasValues = false
      return reader.cancel()
    }
  }
}

function recordEvent(followed, event) {
  followed.cursor = event.cursor ?? followed.cursor
  if (event.event !== 'change') return

  // A map is ordered by insertion.
  const { changes } = followed
  changes.delete(keyPath(event))
  changes.set(keyPath(event), event)
  if (changes.size > maxFeedRows) changes.delete(changes.keys().next().value)
  followed.hasNews = true
}

function showFeed() {
  // Every change moves the rows, so they wait while the pointer is over them.
  const isPaused = feed?.changes.size > 0 && $('feed').querySelector('a') != null && isPointerOver($('feed'))
  setChildren($('feed-note'), isPaused && 'Paused under the pointer')
  if (isPaused) return

  if ($('following').hidden) {
    const command = copyableCommand(withConnectFlags('henge bucket set NAME --changes'))
    setChildren($('feed'), el('li', {}, 'No bucket has a change feed. To enable one:'), el('li', {}, command))
  } else if (!feed?.changes.size) {
    setChildren($('feed'), el('li', { class: 'soft' }, feed ? 'Waiting for the next change…' : 'Select a bucket to see its changes live.'))
  } else {
    feed.hasNews = false
    setChildren($('feed'), ...[...feed.changes].reverse().map(([id, change]) => el('li', { 'data-id': id },
      el('span', { class: 'soft' }, formatTime(change.at)),
      el('div', { class: 'mono' }, linkToKey(feed.bucket, change), ' ', el('div', { class: 'soft preview' }, isolatedText(describeChange(change)))))))
  }
}

function describeChange(change) {
  if (change.deleted) return 'deleted'
  if (change.siblings > 1) return change.siblings + ' siblings'
  return change.value?.slice(0, 200) ?? (change.base64 ? formatBytes(atob(change.base64).length) : '')
}
