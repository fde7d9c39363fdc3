// Keeping the control under the pointer in its place while the content around it changes. A browser's scroll anchoring is
// not enough, because it holds only the top of the window, and is off while the page is not scrolled.
'use strict'

let pointer = null // its position in the window; null once it has left, or while the user types
let anchor = null // the element that is kept in place, and its distance from the top of the window
let paddedCard = null // the card for whose control the page has been padded

const elementAtPointer = () => pointer && document.elementFromPoint(pointer.x, pointer.y)
const topOf = e => e.getBoundingClientRect().top
const anchorShift = () => topOf(anchor.element) - anchor.top

// isPointerOver also counts the anchor, because an update that is in progress may have displaced it.
const isPointerOver = e => e.contains(elementAtPointer()) || e.contains(anchor?.element ?? null)

// anchorControl makes the control under the pointer the anchor, if there is one.
function anchorControl() {
  const element = elementAtPointer()?.closest('a, button, input, select, summary')
  anchor = element ? { element, top: topOf(element) } : null
}

// reveal scrolls to an element, and keeps it there while other panels load, until the user scrolls or turns to a control.
function reveal(element, block) {
  element.scrollIntoView({ block })
  if (scrollY > 0) anchor = { element, top: topOf(element), isRevealed: true }
  else anchorControl()
}

// restoreAnchor scrolls by as much as the anchor has moved. If that is beyond either end of the page, it pads the page.
function restoreAnchor() {
  if (!anchor?.element.checkVisibility()) {
    anchorControl()
    return
  }
  if (Math.abs(anchorShift()) < 1) return

  const { style } = document.body
  const unpaddedScroll = scrollY + anchorShift() - parseFloat(style.paddingTop || 0)
  style.paddingTop = Math.max(0, -unpaddedScroll) + 'px'
  style.minHeight = Math.ceil(Math.max(0, unpaddedScroll)) + innerHeight + 'px'
  scrollBy(0, anchorShift())
  paddedCard = anchor.element.closest('.card') ?? anchor.element
}

function removePadding() {
  paddedCard = null
  document.body.style.paddingTop = ''
  document.body.style.minHeight = ''
}

function trackPointer(event) {
  pointer = { x: event.clientX, y: event.clientY }
  const previous = anchor
  anchorControl()

  // The padding goes once the pointer has left its card, but not from under another control.
  if (!anchor && previous?.isRevealed) anchor = previous
  else if (!anchor && paddedCard && !isPointerOver(paddedCard)) removePadding()
}

function forgetPointer() {
  pointer = null
  anchor = null
}

// The observer runs before the browser paints. An anchor that has moved at any other time was therefore scrolled by the user.
new MutationObserver(restoreAnchor).observe(document.querySelector('main'), { subtree: true, childList: true, characterData: true, attributes: true })

function followScroll() {
  if (!anchor || Math.abs(anchorShift()) >= 1) anchorControl()
}

addEventListener('scroll', followScroll, { capture: true })
addEventListener('hashchange', followScroll) // Back scrolls, and updates the page before the scroll event
addEventListener('pointermove', trackPointer)
addEventListener('pointerdown', trackPointer)
addEventListener('keydown', forgetPointer)
addEventListener('resize', () => {
  forgetPointer()
  removePadding()
})
document.documentElement.addEventListener('pointerleave', () => {
  pointer = null
  if (!anchor?.isRevealed) anchor = null
})
