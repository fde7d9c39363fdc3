// The banner, with the cluster's health and the commands that restore it.
'use strict'

let shownBanner // as JSON; an unchanged banner is left alone, because screen readers announce every update

// showBanner shows a headline, a reason and advice. Each piece of advice has a text, a link or a command.
function showBanner(kind, text, why = '', todo = []) {
  const wanted = JSON.stringify([kind, text, why, todo])
  if (shownBanner === wanted) return
  shownBanner = wanted

  document.title = (kind === 'good' ? '' : '! ') + text
  $('banner').className = 'card ' + kind
  $('verdict').textContent = text
  $('why').textContent = why
  setChildren($('todo'), ...todo.flatMap(advice => [
    advice.text ? el('p', {}, advice.href ? el('a', { href: advice.href }, isolatedText(advice.text)) : advice.text) : null,
    advice.command ? adviceCommand(advice.command) : null,
  ]))
}

// adviceCommand folds away the command that can lose writes, so that it is never the most prominent remedy.
function adviceCommand(line) {
  if (!line.startsWith('henge layout force ')) return copyableCommand(line)
  return el('details', {}, el('summary', {}, 'Show the command that can lose data'), copyableCommand(line))
}

// withStartAdvice puts the command of henge dev first, in place of the node's advice to start the stopped nodes.
function withStartAdvice(todo) {
  const stopped = sortedMembers().filter(m => !isUp(m) && processOf(m)?.running === false)
  if (!stopped.length) return todo

  const text = `Start ${joinWords(stopped.map(m => m.name))} again`
  const start = { text: `${text}, to catch up on missed writes. Use the buttons above, or run:`, command: startCommand(stopped) }
  return [start, ...todo.filter(advice => !advice.text.startsWith(text))]
}

// showVerdict puts the unhealthy nodes in the headline while all keys are available, because the verdict's own text
// then begins like that of a healthy cluster.
function showVerdict(verdict) {
  const affected = sortedMembers().filter(m => memberState(m).severity !== 'good' && !m.going)
  const todo = withStartAdvice((verdict.todo ?? []).map(advice => ({ ...advice, command: advice.command && withConnectFlags(advice.command) })))
  const why = [verdict.why, zoneNote(verdict)].filter(Boolean).join(' ')

  if (!verdict.all_served) showBanner('bad', verdict.text, why, todo)
  else if (affected.length) showBanner('warn', 'Degraded: ' + describeAffected(affected), verdict.text + ' ' + why, todo)
  else if (todo.length) showBanner('warn', 'Needs attention', verdict.text + ' ' + why, todo)
  else showBanner('good', verdict.text, why)
}

// zoneNote names the time zone of the verdict, which the node words in its own.
function zoneNote(verdict) {
  if (!/ \d\d:\d\d\b/.test(JSON.stringify(verdict))) return ''
  const offset = view.at.match(/[+-]\d\d:\d\d$/) ?? ''
  return `These times are in UTC${offset}.`
}

function describeAffected(members) {
  if (members.length > 2) {
    const state = members.every(m => memberState(m).label === 'overloaded') ? 'overloaded' : 'unhealthy'
    return `${members.length} of ${status.members.length} nodes are ${state}`
  }
  return joinWords(members.map(m => {
    const { label } = memberState(m)
    const verb = ['slow disk', 'different secret'].includes(label) ? 'has a' : 'is'
    return `${printable(m.name)} ${verb} ${label}`
  }))
}

function showSignInBanner() {
  const headline = 'The console requires a token.'
  if (dev?.token_file) {
    showBanner('warn', headline, 'Paste the output of this command:', [{ command: 'cat ' + dev.token_file }])
    return
  }

  const [file, flag] = location.protocol === 'https:' ? ['the cluster secret', '--secret-file'] : ['an admin token', '--token-file']
  showBanner('warn', headline, `Any valid token can view the cluster status. To create one, run this with the file of ${file} as FILE:`,
    [{ command: withConnectFlags(`henge token create viewer --can metrics ${flag} FILE`) }])
}

// copyableCommand renders a shell line with a Copy button. If henge dev was started by "go run", the line uses that too.
function copyableCommand(line) {
  if (dev?.command) line = line.replace(/(?<=^|& )henge(?= )/g, () => dev.command)
  const copy = ({ target }) => {
    getSelection().selectAllChildren(target.previousSibling)
    target.textContent = document.execCommand('copy') ? 'Copied' : 'Press Ctrl-C' // navigator.clipboard requires a secure context
  }
  return el('div', { class: 'command' }, el('code', {}, line), el('button', { type: 'button', 'aria-label': 'Copy: ' + line, onclick: copy }, 'Copy'))
}

// withConnectFlags appends the flags that address this cluster to each command of a shell line.
function withConnectFlags(line) {
  const here = baseURL.slice(0, -1).replaceAll("'", '%27')
  const flags = dev?.flags ?? '--url ' + (/^[\w:/.-]+$/.test(here) ? here : `'${here}'`)
  return flags === '--url http://127.0.0.1:7420' ? line : line.replace(/(?= && )|$/g, () => ' ' + flags)
}

const devCommand = args => `henge dev ${args}` + (dev.base_port === 7420 ? '' : ` --base-port ${dev.base_port}`)
const startCommand = nodes => nodes.map(n => devCommand('start ' + n.name)).join(' & ')
