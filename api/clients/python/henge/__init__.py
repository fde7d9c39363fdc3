"""Client for the Henge key-value store, with failover and safe retries."""

from ._bucket import Bucket
from ._client import Client
from ._errors import Conflict, HengeError
from ._lock import Lease
from ._types import (
    DELETE,
    UNCHANGED,
    BatchItem,
    BucketSettings,
    Change,
    Duration,
    Edits,
    Entry,
    Index,
    Key,
    QueryValue,
    Range,
    Receipt,
    RetryOptions,
    Sibling,
    WriteOptions,
)

__all__ = [
    "DELETE",
    "UNCHANGED",
    "BatchItem",
    "Bucket",
    "BucketSettings",
    "Change",
    "Client",
    "Conflict",
    "Duration",
    "Edits",
    "Entry",
    "HengeError",
    "Index",
    "Key",
    "Lease",
    "QueryValue",
    "Range",
    "Receipt",
    "RetryOptions",
    "Sibling",
    "WriteOptions",
]
