// Updates and deletes one key with a merge function, and one without. The argument is a URL.

import process from 'node:process'
import { Bucket, DELETE } from 'henge-client'

for (const [key, merge] of [['merging', values => Math.max(...values)], ['plain', undefined]]) {
  const bucket = new Bucket(process.argv[2], 'default', { merge })
  await bucket.update(key, () => 1)
  await bucket.update(key, () => DELETE)
}
