// The left half of the key browser: its form, and a page of the keys that match a prefix or a query.
'use strict'

const keysPerPage = 10
const maxPreviewBytes = 65536 // larger values are not fetched for a listing or a feed
const typingDelay = 200 // in milliseconds

let indexes = [] // of indexedBucket
let indexedBucket
let missingIndex = null // the name of an index of indexedBucket that the place has named, but that does not exist
let listing = null // the page on the screen: its path, its keys and the cursor of the next one
let requestedListing // the path that listingPoller loads
let listingTimer

const selectedIndex = () => indexes.find(index => index.name === currentPlace().get('index'))

const indexPoller = new Poller({
  action: 'load the indexes',
  errorIDs: ['index-error'],
  interval: 5000,
  load: async () => indexedBucket ? (await fetchJSON(bucketPath(indexedBucket) + 'indexes')).indexes : [],
  show(latest) {
    indexes = latest ?? []
    if (latest && currentPlace().has('index') && !selectedIndex()) leaveMissingIndex()
    showBrowserForm()
  },
})

// leaveMissingIndex replaces the query by a plain listing, also in the browser's history.
function leaveMissingIndex() {
  missingIndex = currentPlace().get('index')
  history.replaceState(null, '', placeURL(noListing))
  showPlace()
}

const listingPoller = new Poller({
  action: 'list the keys',
  errorIDs: ['keys-error'],
  interval: 5000,
  load: () => fetchListing(requestedListing),
  show(page) {
    listing = page
    showListing()
    showKeyView() // which depends on whether other keys match
  },
})

function setInput(input, value) {
  if (input.value !== value) input.value = value // an assignment would move the caret
}

function showBrowserForm() {
  const place = currentPlace()
  const bucket = currentBucket()
  setOptions($('bucket'), [...new Set([...buckets.map(b => b.name), bucket])].filter(Boolean), bucket)
  setInput($('key'), place.get('prefix') ?? '')

  if (indexedBucket !== bucket) {
    indexedBucket = bucket
    indexes = []
    missingIndex = null
    indexPoller.restart()
  }
  showQueryForm(place)
}

// showQueryForm shows an input for each field of the selected index, and a range for the first field without a value.
function showQueryForm(place) {
  const index = selectedIndex()
  $('query').hidden = !indexes.length
  $('conditions').hidden = !index
  setOptions($('index'), indexes.map(i => i.name), index?.name ?? '', el('option', { value: '' }, 'None'))
  const missingNote = missingIndex != null && printable(`The index ${missingIndex} does not exist, so its query was closed. It may have been dropped.`)
  setChildren($('index-note'), index ? describeIndex(index) : missingNote)

  const fields = index?.fields ?? []
  const equal = place.getAll('eq')
  setChildren($('fields'), ...fields.map((field, i) => el('label', { 'data-id': field }, isolatedText(field), ' equals',
    el('input', { autocomplete: 'off', spellcheck: 'false', placeholder: 'any', disabled: i > equal.length && '' }))))
  $('fields').querySelectorAll('input').forEach((input, i) => setInput(input, equal[i] ?? ''))

  const ranged = fields[equal.length] ?? ''
  for (const bound of [$('from'), $('before')]) {
    setChildren(bound.previousElementSibling, printable(ranged))
    setInput(bound, place.get(bound.id) ?? '')
    bound.placeholder = ranged.endsWith(':time') ? 'YYYY-MM-DD' : 'any'
    bound.parentElement.hidden = !ranged
  }
  setInput($('reverse'), place.get('reverse') ?? 'false')
}

function describeIndex(index) {
  if (index.ready === false) return `The index is ${Math.floor(100 * index.progress)}% built.`
  if (!index.warning) return null
  return printable(index.warning + (index.example ? ` One omitted value is at ${index.example}.` : ''))
}

// listingPath returns the request for the page that the URL names.
function listingPath() {
  const place = currentPlace()
  const names = place.has('index') ? ['index', 'eq', 'from', 'before', 'reverse'] : ['prefix']
  const params = new URLSearchParams([...place].filter(([name]) => names.includes(name)))
  params.set('limit', keysPerPage + 1) // the extra key shows whether there is another page
  if (place.has('cursor')) params.set('cursor', place.getAll('cursor').at(-1))
  return currentBucket() && bucketPath(currentBucket()) + 'keys?' + params
}

function updateListing() {
  const path = listingPath()
  if (path !== requestedListing) {
    requestedListing = path
    clearTimeout(listingTimer)
    listingTimer = setTimeout(() => listingPoller.restart(), history.state?.isTyped ? typingDelay : 0)
  }
  showListing()
}

async function fetchListing(path) {
  if (!path) return { path, keys: [] }
  if (selectedIndex()?.ready === false) throw new RequestError('the index is not ready.')

  // A query includes small values, because its keys are often random IDs.
  const isQuery = currentPlace().has('index')
  let page = await fetchLines(isQuery ? path + '&metadata=true' : path)
  if (isQuery && page.lines.length && page.lines.every(line => line.siblings.every(s => s.size <= maxPreviewBytes))) {
    page = await fetchLines(path + '&metadata=true&values=true')
  }

  // A page ends early among many deleted keys.
  const { lines, end } = page
  const nextCursor = lines.length > keysPerPage ? lines[keysPerPage - 1].cursor : !end.complete && end.cursor
  return { path, keys: lines.slice(0, keysPerPage), nextCursor }
}

async function fetchLines(path) {
  const response = await apiFetch(path, { timeout: 10000 })
  const text = await response.text().catch(throwUnreachable)
  const lines = text.split('\n').filter(line => line.trim()).map(line => JSON.parse(line))
  const end = lines.pop()
  if (end.error) throw new RequestError(describeProblem(end.error))
  return { lines, end }
}

// showListing keeps the previous page on the screen while it loads another, unless that is in another bucket.
function showListing() {
  const isCurrent = listing?.path === requestedListing
  const isSameBucket = isCurrent || listing?.path.startsWith(bucketPath(currentBucket()))
  $('keys').setAttribute('aria-busy', listing != null && !isCurrent)
  setEnabled($('previous'), currentPlace().has('cursor'))
  setEnabled($('next'), isCurrent && Boolean(listing.nextCursor))

  if (!isSameBucket) setChildren($('keys'))
  else if (listing.keys.length) setChildren($('keys'), ...listing.keys.map(keyItem))
  else setChildren($('keys'), el('li', { class: 'soft' }, describeEmptyListing()))
}

function describeEmptyListing() {
  if (!listing.path) return buckets.length ? 'You may not read the keys of any bucket.' : 'There is no bucket yet.'
  return listing.nextCursor ? 'This page has only deleted or expired keys.' : 'No key matches.'
}

function keyItem(k) {
  const first = k.siblings?.[0]
  const preview = first && (first.value?.replace(/\s+/g, ' ').slice(0, 200) ?? formatBytes(first.size))
  const isOpen = currentKey() != null && keyPath(currentKey()) === keyPath(k)
  return el('li', { 'data-id': keyPath(k), class: 'mono' },
    el('a', { href: placeURL(keyParams(k)), 'aria-current': isOpen && 'true' }, keyLabel(k)),
    first && el('div', { class: 'soft preview' }, isolatedText(preview)))
}

$('bucket').addEventListener('input', () => changePlace({ ...noListing, ...noKey, bucket: $('bucket').value, prefix: $('key').value }))
$('key').addEventListener('input', () => changePlace({ ...noListing, prefix: $('key').value }, { isTyped: true }))
$('index').addEventListener('input', () => changePlace({ ...noListing, index: $('index').value }))

$('conditions').addEventListener('input', () => {
  const entered = [...$('fields').querySelectorAll('input')].map(input => input.value)
  const eq = entered.includes('') ? entered.slice(0, entered.indexOf('')) : entered
  const isSameField = eq.length === currentPlace().getAll('eq').length // otherwise the range was meant for another one
  const range = { from: isSameField && $('from').value, before: isSameField && $('before').value }
  changePlace({ eq, ...range, reverse: $('reverse').value === 'true' && 'true', cursor: null }, { isTyped: true })
})

$('inspect').addEventListener('submit', event => {
  event.preventDefault()
  changePlace({ ...noKey, key: $('key').value })
})

$('previous').addEventListener('click', () => {
  if (isEnabled($('previous'))) changePlace({ cursor: currentPlace().getAll('cursor').slice(0, -1) })
})

$('next').addEventListener('click', () => {
  if (isEnabled($('next'))) changePlace({ cursor: [...currentPlace().getAll('cursor'), listing.nextCursor] })
})
