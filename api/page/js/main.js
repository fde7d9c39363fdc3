// The state of the cluster that all panels share, and the loop that refreshes it.
'use strict'

let dev // the response of dev/nodes, which lists the node processes
let view // the response of cluster/view
let status // the serving node's part of the view
let layout
let buckets = []
let unreadableBuckets = [] // the names of those whose keys the user may not see

let loadedState // the version of the cluster state for which layout and buckets were fetched
let updatedAt // when the last refresh succeeded
let refreshCount = 0
let refreshTimer
let isRefreshing = false

async function refresh() {
  if (isRefreshing) return
  isRefreshing = true
  clearTimeout(refreshTimer)

  let delay = status?.members?.every(isUp) ? 1000 : 500
  let hasDevResponded = false
  try {
    if (inDev) {
      dev = await fetchJSON('dev/nodes', { timeout: 10000 })
      hasDevResponded = true
      showFailureTest()
      if (testError instanceof UnreachableError) clearTestError()
    }
    await refreshCluster()
  } catch (error) {
    if (!(error instanceof RequestError)) throw error
    showFailure(error, hasDevResponded)
    if (error.status === 401) delay = 10000 // each denial is written to the audit log
  } finally {
    isRefreshing = false
    refreshTimer = setTimeout(refresh, document.hidden ? 10000 : delay)
  }
}

async function refreshCluster() {
  view = await fetchJSON('v1/cluster/view')
  status = view.nodes[0].status
  const isMember = status.members?.length > 0 && !status.expelled
  const isFirst = !layout
  $('failure-test').hidden = !inDev
  showVerdict(view.verdict)
  if (isMember) await fetchLayoutAndBuckets()

  updatedAt = new Date()
  $('source').textContent = `as seen by ${printable(status.name)}`
  $('updated').textContent = 'updated ' + formatTime(updatedAt)
  $('stale').hidden = true
  $('all').hidden = !isMember
  $('all').classList.remove('nodes-only')
  if (!isMember) return

  showNodes()
  showRebalance()
  showBuckets()
  showFeedMenu()
  showPlace()
  if (isFirst && location.hash) scrollToKeys()

  trafficPoller.poll()
  usagePoller.poll()

  // A listing costs the cluster a scan, so it is repeated only while somebody can see it.
  if (isOnScreen($('keys-panel'))) {
    indexPoller.poll()
    listingPoller.poll()
    keyPoller.poll()
  }
}

async function fetchLayoutAndBuckets() {
  const state = JSON.stringify(status.document)
  const isDue = refreshCount++ % 10 === 0
  if (state === loadedState && !status.changing && !isDue) return

  const [latestLayout, listed] = await Promise.all([fetchJSON('v1/cluster/layout' + (status.changing ? '?progress=true' : '')), fetchJSON('v1/buckets')])
  layout = latestLayout
  buckets = listed.buckets
  unreadableBuckets = listed.unreadable ?? []
  loadedState = state
}

// showFailure explains why a refresh has failed, and marks what remains on the screen as outdated.
function showFailure(error, hasDevResponded) {
  if (error.status === 401) {
    $('all').hidden = true
    $('failure-test').hidden = true
    $('stale').hidden = true
    showSignInBanner()
    return
  }

  $('stale').hidden = !updatedAt
  if (updatedAt) setChildren($('stale'), `Not updated since ${formatTime(updatedAt)}. The figures and keys below may be outdated.`)
  showKeyView()

  if (hasDevResponded) {
    showDevFailure(error)
  } else if (inDev) {
    showBanner('bad', 'henge dev is not responding.', 'Restart it. The console reconnects automatically.')
    showNodesWithoutView(() => null)
  } else if (error.status) {
    showBanner('bad', 'The node rejected the request.', error.message)
    showNodesWithoutView(() => null)
  } else {
    const others = sortedMembers().filter(m => m.http && m.id !== status.node).map(m => ({ text: m.name, href: `${location.protocol}//${m.http}/${location.hash}` }))
    const why = 'It is the node that serves this console.' + (others.length ? ' Try the console of another node:' : '')
    showBanner('bad', `${printable(status?.name ?? 'The node')} is not responding.`, why, others)
    showNodesWithoutView(m => m.id === status.node && 'not responding')
  }
}

// showDevFailure handles a failure of the node to which henge dev has forwarded the request. The buttons must work
// regardless, even if the page has never seen a status.
function showDevFailure(error) {
  const stopped = dev.nodes.filter(n => !n.running)
  if (stopped.length === dev.nodes.length && error.status === 502) {
    showBanner('bad', 'No key can be read or written: no node is running.', 'Start the nodes with the buttons above, or run:', [{ command: startCommand(stopped) }])
  } else if (error.status && error.status !== 502) {
    showBanner('bad', 'The node rejected the request.', error.message)
  } else {
    showBanner('warn', 'Waiting for a node to respond.', 'It may be starting or frozen. The console tries each node in turn.')
  }

  $('failure-test').hidden = false
  $('all').hidden = false
  $('all').classList.toggle('nodes-only', !layout)
  showNodesWithoutView(m => processOf(m)?.running === false && 'down')
}

document.addEventListener('visibilitychange', () => {
  if (document.hidden) {
    feed?.stop.abort()
    return
  }
  followFeed()
  refresh()
})

addEventListener('hashchange', () => {
  if (!takeTokenFromLink() && layout) showPlace()
})

setInterval(() => {
  showTestWrites()
  if (feed?.hasNews) showFeed()
}, 250)

if (!takeTokenFromLink()) refresh()
