"""Client for the Henge key-value store, with failover and safe retries."""

from ._bucket import Bucket
from ._client import Client
from ._errors import Conflict, HengeError
from ._types import (
    DELETE,
    UNCHANGED,
    BatchItem,
    Change,
    Duration,
    Edits,
    Entry,
    Key,
    Range,
    Receipt,
    Sibling,
    WriteOptions,
)

__all__ = [
    "DELETE",
    "UNCHANGED",
    "BatchItem",
    "Bucket",
    "Change",
    "Client",
    "Conflict",
    "Duration",
    "Edits",
    "Entry",
    "HengeError",
    "Key",
    "Range",
    "Receipt",
    "Sibling",
    "WriteOptions",
]
