package formatlevel

// PrepareUnits lets the puts of a batch that have If-None-Match: * share the messages of both their phases.
const PrepareUnits = 7
