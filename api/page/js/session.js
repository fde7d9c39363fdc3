// Signing in and out. Every change of the token reloads the page, so that nothing that one token has read, or is still
// reading, appears under another.
'use strict'

// isTokenText reports whether a text can be sent in a header. The node checks the rest.
const isTokenText = text => /^[\x21-\x7e]+$/.test(text ?? '')

const token = isTokenText(sessionStorage.getItem('token')) ? sessionStorage.getItem('token') : null

// wasRejected is set if the page was reloaded because the node had rejected the token.
const wasRejected = sessionStorage.getItem('rejected') != null
sessionStorage.removeItem('rejected')

function reloadWithToken(newToken) {
  if (newToken) sessionStorage.setItem('token', newToken)
  else sessionStorage.removeItem('token')

  document.body.hidden = true // the reload may take long if the node is down
  location.reload()
}

// requireToken handles a response with the status 401.
function requireToken(path) {
  const isDevControl = path.startsWith('dev/') // which accepts only the token of henge dev, although others are valid
  if (!token || isDevControl) {
    if (!$('login').hidden) return
    $('login').hidden = false
    $('token').focus({ preventScroll: true })
  } else if (!document.body.hidden) {
    sessionStorage.setItem('rejected', '')
    reloadWithToken(null)
  }
}

// takeTokenFromLink removes a token from the address bar. It signs in only with the link that henge dev prints, and reports
// whether it has.
function takeTokenFromLink() {
  const params = new URLSearchParams(location.hash.slice(1))
  const linked = params.get('token')
  if (linked == null) return false

  params.delete('token')
  history.replaceState(null, '', location.pathname + (params.size ? '#' + params : ''))
  if (!inDev || !isTokenText(linked)) return false
  reloadWithToken(linked)
  return true
}

$('login').addEventListener('submit', event => {
  event.preventDefault()

  // Chat programs and editors add quotes and invisible characters, which no token has.
  const entered = $('token').value.replace(/[\s\p{Cf}\p{Quotation_Mark}`]/gu, '')
  if (isTokenText(entered)) reloadWithToken(entered)
  else $('login-error').textContent = 'That is not a token. A token has only Latin letters, digits and punctuation.'
})

$('sign-out').hidden = !token
$('sign-out').addEventListener('click', () => {
  history.replaceState(null, '', location.pathname) // the URL may name a key
  reloadWithToken(null)
})

if (wasRejected) $('login-error').textContent = 'The node rejected the token. It may be mistyped or incomplete, belong to another cluster, or have expired or been revoked.'
