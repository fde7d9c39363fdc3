"""Client for the Henge key-value store, with failover and safe retries."""

from ._bucket import Bucket
from ._client import Client
from ._errors import Conflict, HengeError
from ._types import BatchItem, Change, Edits, Entry, Key, Range, Receipt, Sibling, WriteOptions

__all__ = [
    "BatchItem",
    "Bucket",
    "Change",
    "Client",
    "Conflict",
    "Edits",
    "Entry",
    "HengeError",
    "Key",
    "Range",
    "Receipt",
    "Sibling",
    "WriteOptions",
]
