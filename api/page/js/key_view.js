// The right half of the key browser: what the open key holds, and which replicas are behind. The node computes and words the
// summary, which henge explain prints too. The console sends no get, because read repair would erase the differences.
'use strict'

let openKey = null // its bucket, the key and the path of its explanation
let explanation // of openKey; undefined while it loads, and null if that has failed

const keyPoller = new Poller({
  action: 'explain the key',
  errorIDs: ['key-error'],
  interval: 2000,
  load: fetchExplanation,
  show(response) {
    const isFirst = explanation === undefined
    explanation = response
    showKeyView()
    if (isFirst && openKey) revealKey()
  },
})

// revealKey brings the open key into view with its value. After a click in the list, the summary is enough, because
// scrolling further would move the list under the pointer.
function revealKey() {
  if (isPointerOver($('keys')) && $('key-summary')) {
    $('key-summary').scrollIntoView({ block: 'nearest' })
    anchorControl()
  } else {
    reveal($('key-view'), 'nearest')
  }
}

function updateKeyView() {
  const bucket = currentBucket()
  const k = currentKey()
  const wanted = bucket && k ? { bucket, k, path: bucketPath(bucket) + 'explain/' + keyPath(k) } : null
  if (wanted?.path !== openKey?.path) {
    openKey = wanted
    explanation = undefined
    keyPoller.restart()
  }
  showKeyView()
}

async function fetchExplanation() {
  if (!openKey) return null
  if (/^\.\.?$/.test(openKey.k.key)) throw new RequestError('a browser cannot request it. Use henge explain.', 400)

  return fetchJSON(openKey.path, { timeout: 15000 }) // the node waits for unresponsive replicas
}

function showKeyView() {
  if (!openKey) {
    setChildren($('explained'), el('p', { class: 'soft' }, 'Select a key to see its value, and what each replica holds.'))
    return
  }

  const heading = el('h3', {}, keyLabel(openKey.k), ' in ', isolatedText(openKey.bucket))
  if (!explanation) {
    setChildren($('explained'), heading, explanation === undefined && el('p', { class: 'soft' }, 'Loading…'))
    return
  }

  const { summary } = explanation
  const isDocument = summary.state === 'document' || summary.fields != null
  const versions = isDocument ? [] : numberVersions(summary)
  setChildren($('explained'),
    heading,
    el('div', { id: 'key-summary', role: 'status' },
      el('p', {}, printable(summary.text), isOnlyPrefix(summary) && ' The list shows the keys that begin with this prefix.'),
      ...(summary.behind ?? []).map(replica => el('p', { class: 'state warn' }, printable(replica.text))),
      el('p', { class: 'small' }, printable(summary.reads))),
    replicaTable(explanation, versions),
    ...isDocument ? documentView(summary) : versions.map(version => valueBox(version, summary.at)),
    el('p', { class: 'small soft next' }, `As of ${formatTime(summary.at)}.`))
}

// isOnlyPrefix reports whether the user has pressed Enter on a prefix of other keys.
const isOnlyPrefix = summary => summary.state === 'absent' && openKey.k.key === currentPlace().get('prefix') && listing?.keys.length > 0

// numberVersions returns the key's values, followed by those that only outdated replicas have, with the names of these.
function numberVersions(summary) {
  const versions = new Map(summary.values?.map(value => [value.id, { ...value }]))
  for (const replica of summary.behind ?? []) {
    for (const value of replica.values ?? []) {
      if (!versions.has(value.id)) versions.set(value.id, { ...value, outdatedOn: [] })
      versions.get(value.id).outdatedOn?.push(replica.name)
    }
  }
  return [...versions.values()].map((version, i) => ({ ...version, number: i + 1 }))
}

const versionTag = version => el('span', { class: 'tag' }, String(version.number))

function replicaTable(e, versions) {
  const nameOf = id => e.replicas.find(r => r.node === id)?.name ?? id
  const row = (r, i) => el('tr', { 'data-id': r.node, class: r.result !== 'ok' && 'down', style: '--c:' + nodeColour(r.node) },
    el('th', { scope: 'row' }, el('span', { class: 'dot' }), isolatedText(r.name)),
    el('td', {}, r.role),
    el('td', {}, ...describeCopy(e, i, versions), r.hint && el('span', { class: 'soft' }, ' hint for ', isolatedText(joinWords(r.hint.targets.map(nameOf))))))

  return el('div', { 'data-id': 'replicas', class: 'scroll', tabindex: 0, role: 'group', 'aria-label': 'Replicas of the key' },
    el('table', { id: 'replicas' }, tableHead('Node', 'Role', 'Holds'), el('tbody', {}, ...e.replicas.map(row))))
}

// describeCopy says what the node at position i of the preference list holds.
function describeCopy({ replicas, answers, summary }, i, versions) {
  const replica = replicas[i]
  if (replica.result !== 'ok') return [el('span', { class: 'state bad' }, 'no response')]

  const servesReads = i < answers.at(-1).r
  if (!servesReads && replica.role === 'primary') return ['a copy for the rebalance']
  if (!servesReads) return replica.hint ? [] : ['nothing']

  const outdated = summary.behind?.find(r => r.name === replica.name)
  const held = versions.filter(version => (outdated ?? summary).values?.some(value => value.id === version.id))
  const state = outdated ? el('span', { class: 'state warn' }, 'behind') : describeMatchingCopy(replica, replicas)
  return [...held.flatMap(version => [versionTag(version), ' ']), state]
}

// describeMatchingCopy labels a replica that is not known to be behind. That makes it up to date only if every node has just
// responded, because any other, even a fallback, may have a later write.
function describeMatchingCopy(replica, replicas) {
  const responded = replicas.filter(r => r.result === 'ok')
  if (!replica.siblings) return 'no copy'
  if (responded.length === 1 && replicas.length > 1) return 'only copy that responded'
  if (responded.length < replicas.length) return 'latest of those that responded'
  if (keyPoller.hasFailed || !$('stale').hidden) return 'latest at the last check'
  return el('span', { class: 'state good' }, 'up to date')
}
