"""Updates and deletes one key with a merge function, and one without. The argument is a URL."""

import sys

from henge import DELETE, Bucket

for key, merge in ("merging", max), ("plain", None):
    bucket = Bucket(sys.argv[1], "default", merge=merge)
    bucket.update(key, lambda _: 1)
    bucket.update(key, lambda _: DELETE)
