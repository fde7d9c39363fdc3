// Building and updating elements. Strings always become text nodes, and are never parsed as HTML.
'use strict'

const $ = id => document.getElementById(id)

// el creates an element. It omits attributes and children that are false, null or undefined.
function el(tag, attributes = {}, ...children) {
  const e = document.createElement(tag)
  for (const [name, value] of Object.entries(attributes)) {
    if (name === 'onclick') e.onclick = value
    else if (isPresent(value)) setAttribute(e, name, value)
  }
  e.append(...children.filter(isPresent))
  return e
}

const isPresent = x => x != null && x !== false

function setAttribute(e, name, value) {
  if (name === 'style') e.style.cssText = value // the Content-Security-Policy forbids the attribute
  else e.setAttribute(name, value)
}

// setChildren makes the children of an element equal to the given ones. It updates the existing elements in place, so that
// a refresh loses no focus, selection, scroll position or click. An element that can move needs a data-id.
function setChildren(parent, ...children) {
  const focused = document.activeElement
  patchChildren(parent, el('div', {}, ...children))
  if (focused !== document.activeElement && focused.isConnected) focused.focus({ preventScroll: true }) // it was moved
}

function patchChildren(parent, model) {
  const identity = node => `${node.nodeName} ${node.dataset?.id ?? ''}`
  const unused = Map.groupBy(parent.childNodes, identity)
  const nodes = [...model.childNodes].map(wanted => {
    const existing = unused.get(identity(wanted))?.shift()
    return existing ? patchNode(existing, wanted) : wanted
  })
  for (const node of [...unused.values()].flat()) node.remove()

  let position = parent.firstChild
  for (const node of nodes) {
    if (node === position) position = node.nextSibling
    else parent.insertBefore(node, position)
  }
}

function patchNode(node, model) {
  if (node.nodeType === Node.TEXT_NODE) {
    if (node.data !== model.data) node.data = model.data
    return node
  }

  for (const name of node.getAttributeNames()) {
    if (!model.hasAttribute(name) && name !== 'open') node.removeAttribute(name) // the user opens and closes a details element
  }
  for (const { name, value } of model.attributes) {
    if (node.getAttribute(name) !== value) setAttribute(node, name, value)
  }
  node.onclick = model.onclick
  patchChildren(node, model)
  return node
}

// setEnabled uses aria-disabled, because a button with the attribute disabled loses the focus.
const setEnabled = (button, isEnabled) => button.setAttribute('aria-disabled', !isEnabled)
const isEnabled = button => button.getAttribute('aria-disabled') !== 'true'

// isRepeatedClick reports the second click of a double click, which would undo the first on a button that toggles.
const isRepeatedClick = event => event.detail > 1

function isOnScreen(e) {
  const { top, bottom } = e.getBoundingClientRect()
  return !document.hidden && top < innerHeight && bottom > 0
}

const isolatedText = text => el('bdi', {}, printable(text))
const numberCell = (x, format, classes = '') => el('td', { class: 'num ' + classes }, x == null ? '–' : format(x))
const tableHead = (...headings) => el('thead', {}, el('tr', {}, ...headings.map(text => el('th', { scope: 'col' }, text))))
