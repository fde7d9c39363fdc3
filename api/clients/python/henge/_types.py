"""Options and results."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal, TypedDict

Key = str | bytes
"""A key. Results use bytes only for keys that are not valid UTF-8."""


class WriteOptions(TypedDict, total=False):
    """The optional arguments of a write."""

    if_match: str  # an ETag, or "*" to require that the key exists
    if_none_match: str  # "*" to require that the key is absent
    if_expires_at: str  # with if_match: the expiry that was read, or "none"
    ttl: str  # a duration such as "30m", or "none"
    expires_at: str  # RFC 3339
    content_type: str
    meta: Mapping[str, str]


class BatchItem(WriteOptions, total=False):
    """One request of a batch. Exactly one of get, put, patch and delete holds its key."""

    get: Key
    put: Key
    patch: Key
    delete: Key
    value: Any  # the value of a put, or the Edits of a patch
    context: str | None


class Edits(TypedDict, total=False):
    """An update of a CRDT document. Fields are addressed by paths such as "items/apple"."""

    set: Mapping[str, Any]
    drop: Sequence[str]
    inc: Mapping[str, int]
    add: Mapping[str, Sequence[Any]]
    remove: Mapping[str, Sequence[Any]]
    ttl: Mapping[str, str]
    patch: Mapping[str, Any]  # a JSON merge patch


class Range(TypedDict, total=False):
    """Selects the keys of a listing. Any option other than prefix makes it sorted."""

    prefix: Key
    start: Key  # inclusive
    before: Key  # exclusive
    reverse: bool
    sorted: bool


@dataclass(frozen=True)
class Sibling:
    """One version of a key."""

    data: bytes
    content_type: str
    meta: Mapping[str, str]
    expires_at: str | None  # RFC 3339


@dataclass(frozen=True)
class Entry:
    """The state of a key, with its siblings from oldest to newest. An absent key has none, and its ETag is empty."""

    key: Key
    siblings: Sequence[Sibling]
    context: str | None
    etag: str
    _resolve: Callable[["Entry"], Any] = field(repr=False, compare=False)

    @property
    def value(self) -> Any:
        """The value as Bucket.get returns it."""
        return self._resolve(self)


@dataclass(frozen=True)
class Receipt:
    """An acknowledged write. It has a context only if the key has no other siblings."""

    context: str | None
    etag: str


@dataclass(frozen=True)
class Change:
    """An event of the change feed. Only the event "change" has a timestamp and an entry."""

    event: Literal["change", "reset", "current"]
    cursor: str
    at: str | None  # RFC 3339
    entry: Entry | None
