// Formatting of names, numbers and times.
'use strict'

// escapeChar returns a character's \u escape, as the CLI prints it.
const escapeChar = c => '\\u' + c.codePointAt(0).toString(16).padStart(4, '0')

// These characters are part of ordinary writing, but only between the letters of some scripts.
const ideograph = String.raw`[\p{scx=Han}\p{scx=Hiragana}\p{scx=Katakana}\p{scx=Hangul}]`
const joiningLetter = String.raw`[\p{scx=Arabic}\p{scx=Devanagari}\p{scx=Bengali}\p{scx=Malayalam}\p{scx=Sinhala}\p{Extended_Pictographic}]`
const ordinarySeparator = String.raw`(?<=${ideograph})\u3000(?=${ideograph})|(?<=${joiningLetter})[\u200c\u200d](?=${joiningLetter})`
const invisibleChar = new RegExp(String.raw`(?!${ordinarySeparator})[^\p{L}\p{M}\p{N}\p{P}\p{S} ]`, 'gu')

// printable escapes invisible characters and bidirectional controls, which could disguise a name.
const printable = text => text.replace(invisibleChar, escapeChar)

// exactText is printable for keys and field names. It also escapes the spaces that a browser would not show.
const exactText = text => el('bdi', {}, printable(text).replace(/^ +| +$| {2,}/g, spaces => spaces.replaceAll(' ', escapeChar)))

const joinWords = words => words.length < 2 ? words.join('') : words.slice(0, -1).join(', ') + ' and ' + words.at(-1)
const pluralize = (n, one, many = one + 's') => n.toLocaleString('en') + ' ' + (n === 1 ? one : many)
const formatCount = x => x < 10 ? String(+x.toFixed(1)) : Math.round(x).toLocaleString('en')
const formatMillis = ms => +ms.toPrecision(2) + ' ms'

function formatBytes(n) {
  for (const unit of ['B', 'KiB', 'MiB', 'GiB']) {
    if (n < 1000) return (n < 10 && unit !== 'B' ? n.toFixed(1) : Math.round(n)) + ' ' + unit
    n /= 1024
  }
  return n.toFixed(1) + ' TiB'
}

function formatDuration(seconds) {
  if (seconds < 90) return pluralize(Math.max(0, Math.round(seconds)), 'second')
  if (seconds < 5400) return pluralize(Math.round(seconds / 60), 'minute')
  if (seconds < 129600) return pluralize(Math.round(seconds / 3600), 'hour')
  return pluralize(Math.round(seconds / 86400), 'day')
}

const timeBetween = (from, to) => formatDuration((new Date(to) - new Date(from)) / 1000)

const clockOptions = { hour: '2-digit', minute: '2-digit', second: '2-digit', timeZoneName: 'short' }
const clockFormat = new Intl.DateTimeFormat('en-GB', clockOptions)
const dateFormat = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short', year: 'numeric', ...clockOptions })

// formatTime shows a time in the browser's zone, and its date unless that is today.
function formatTime(time) {
  const at = new Date(time)
  const isToday = at.toDateString() === new Date().toDateString()
  return (isToday ? clockFormat : dateFormat).format(at)
}

// formatExpiry takes the current time from the cluster, because the browser's clock may be wrong.
const formatExpiry = (at, now) => `expires in ${timeBetween(now, at)} (${formatTime(at)})`
