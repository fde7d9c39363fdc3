// The place is what the key browser shows. It is stored only in the URL's fragment, so that reload, Back and links work, and
// no proxy logs a key. Its parameters are:
//
//   bucket                              the default is the first that the user may read
//   prefix                              or else a query, in index, eq, from, before and reverse
//   cursor                              the end of each earlier page
//   key, or key_base64 if it is binary  the open key
'use strict'

const currentPlace = () => new URLSearchParams(location.hash.slice(1))

// What a change of the listing, or of the open key, removes from the place.
const noListing = { prefix: null, index: null, eq: null, from: null, before: null, reverse: null, cursor: null }
const noKey = { key: null, key_base64: null }

function currentBucket() {
  const readable = buckets.find(b => !unreadableBuckets.includes(b.name))
  return currentPlace().get('bucket') ?? readable?.name ?? ''
}

// currentKey returns the open key in the form of the API, or null.
function currentKey() {
  const place = currentPlace()
  if (place.get('key')) return { key: place.get('key') }

  const encoded = place.get('key_base64')
  const isBase64 = /^([A-Za-z\d+/]{4})*([A-Za-z\d+/]{2}==|[A-Za-z\d+/]{3}=)?$/.test(encoded)
  return encoded && isBase64 ? { key_base64: encoded } : null
}

// placeURL returns the URL of the current place with some changes. An array sets a parameter several times, and an empty
// value removes it.
function placeURL(changes) {
  const place = currentPlace()
  for (const [name, values] of Object.entries({ bucket: currentBucket(), ...changes })) {
    place.delete(name)
    for (const value of [values].flat().filter(Boolean)) place.append(name, value)
  }
  return '#' + place
}

// changePlace adds an entry to the browser's history, except that consecutive keystrokes share one.
function changePlace(changes, { isTyped = false } = {}) {
  missingIndex = null
  const url = placeURL(changes)
  if (url === location.hash || isTyped && history.state?.isTyped) history.replaceState({ isTyped }, '', url)
  else history.pushState({ isTyped }, '', url)
  showPlace()
}

// showPlace brings the key browser into line with the URL.
function showPlace() {
  showBrowserForm()
  updateListing()
  updateKeyView()
}

const keyParams = k => ({ key: k.key, key_base64: k.key_base64 })
const scrollToKeys = () => reveal($('keys-panel'), 'start')

// These links lead from other panels into the key browser.
const linkToBucket = bucket => el('a', { href: '#' + new URLSearchParams({ bucket }), onclick: scrollToKeys }, isolatedText(bucket))

function linkToKey(bucket, k) {
  const place = k.key == null ? { bucket, key_base64: k.key_base64 } : { bucket, prefix: k.key, key: k.key }
  return el('a', { class: 'mono', href: '#' + new URLSearchParams(place), onclick: scrollToKeys }, keyLabel(k))
}
