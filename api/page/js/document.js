// A document in the key browser, shown by its fields.
'use strict'

const maxFieldRows = 500 // a document can have 10,000 fields
const maxFieldChars = 300

// documentView lists the fields on which replicas differ first, each with a row for those replicas.
function documentView(summary) {
  const current = summary.values?.[0]
  const fields = (summary.fields ?? []).toSorted((a, b) => Boolean(b.behind) - Boolean(a.behind))
  const rows = fields.slice(0, maxFieldRows).flatMap(field => [
    el('tr', { 'data-id': field.path, class: field.behind && 'differs' },
      el('th', { scope: 'row', class: 'mono' }, exactText(field.path)), ...fieldCells(field, summary)),
    ...(field.behind ?? []).map(replica => el('tr', { class: 'outdated' },
      el('th', { scope: 'row' }, 'on ', isolatedText(replica.name)), ...fieldCells(replica, summary, field))),
  ])

  return [el('div', { 'data-id': 'document', class: 'value' },
    current && valueHeader(current, summary.at),
    summary.conflicts && conflictTable(summary.conflicts),
    rows.length > 0 && el('table', { id: 'document' }, tableHead('Field', 'Type', 'Value'), el('tbody', {}, ...rows)),
    fields.length > maxFieldRows && el('p', { class: 'small soft next' }, `The download has the other ${pluralize(fields.length - maxFieldRows, 'field')}.`))]
}

// conflictTable lists the fields that were set concurrently, with the values that a get hides.
function conflictTable(conflicts) {
  const row = ({ path, values: [shown, ...hidden] }) => el('tr', { 'data-id': path },
    el('th', { scope: 'row', class: 'mono' }, exactText(path)),
    el('td', {}, jsonText(shown)),
    el('td', {}, ...hidden.map(value => el('div', {}, jsonText(value)))))
  return el('table', { id: 'conflicts', 'data-id': 'conflicts' },
    tableHead('Conflict in', 'A get returns', 'Set concurrently'), el('tbody', {}, ...conflicts.slice(0, maxFieldRows).map(row)))
}

// fieldCells shows the type and the value of a field. For the field of an outdated replica, current is the merged one.
function fieldCells(field, summary, current) {
  if (!field.type) return [el('td'), el('td', {}, current ? 'absent' : 'removed')]

  const value = []
  if (field.missing) value.push(el('div', {}, 'lacks ', jsonText(field.missing.join(', '))))
  if (field.extra) value.push(el('div', {}, 'still has ', jsonText(field.extra.join(', '))))
  if (!value.length) value.push(el('div', {}, jsonText(field.json)))

  // The header has the expiry of the document.
  const impliedExpiry = (current?.type ? current : summary.values?.[0])?.expires_at
  const note = text => value.push(el('div', { class: 'why' }, text))
  if (field.expires_at !== impliedExpiry) note(field.expires_at ? formatExpiry(field.expires_at, summary.at) : 'never expires')
  if (field.first_expires_at) note('a part ' + formatExpiry(field.first_expires_at, summary.at))
  return [el('td', {}, field.type), el('td', {}, ...value)]
}

const jsonText = json => el('code', {}, exactText(json.length > maxFieldChars ? json.slice(0, maxFieldChars) + '…' : json))
