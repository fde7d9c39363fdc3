"""Options and results."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any, Final, Literal, TypedDict

from ._errors import Conflict
from ._values import decode_json

Key = str | bytes
"""A key. Results use bytes only for keys that are not valid UTF-8."""

Duration = timedelta | float | str
"""A timedelta, a number of seconds, or a text with a unit such as "30m"."""

QueryValue = str | int | float | Decimal | date
"""The value of an indexed field. A bool is an int, and a datetime, which needs a time zone, is a date."""


class Action(Enum):
    """What the function of an update can return instead of a value."""

    UNCHANGED = "unchanged"  # skip the write
    DELETE = "delete"  # delete the key


UNCHANGED: Final = Action.UNCHANGED
DELETE: Final = Action.DELETE


class BucketSettings(TypedDict, total=False):
    """The settings of a bucket, as described in docs/buckets.md."""

    policy: Literal["siblings", "lww", "merge"]
    linearizable: bool
    ttl: Duration  # the default TTL, or "none"
    ttl_scope: Literal["auto", "field", "document"]  # what expires in a merge bucket; the default is "auto"
    changes: bool  # enables the change feed
    expiries: bool  # enables expiry events; requires changes
    r: int | str
    w: int | str
    strict: bool
    sync: bool
    require_context: bool
    reclaim_early: bool
    coordinator: str
    quota_bytes: int
    owner: str


class RetryOptions(TypedDict, total=False):
    """The options with which a caller can repeat a write whose outcome is unknown."""

    idempotency_key: str  # calls with the same idempotency key, key and value are one write
    retry_age: Duration  # the time since the first of these calls began, if another Client made it


class ItemOptions(TypedDict, total=False):
    """The conditions and attributes of a write, alone or in a batch."""

    if_match: str  # an ETag, or "*" to require that the key exists
    if_none_match: str  # "*" to require that the key is absent
    if_expires_at: datetime | str  # with if_match: the expiry that was read, or "none"
    one_winner: bool  # with a condition and a context: the caller cannot merge siblings
    ttl: Duration  # "none" overrides the bucket's default
    expires_at: datetime | str  # with a time zone; as text, in RFC 3339
    content_type: str
    meta: Mapping[str, str]


class WriteOptions(ItemOptions, RetryOptions):
    """The optional arguments of a write."""


class BatchItem(ItemOptions, total=False):
    """One request of a batch. Exactly one of get, put, patch and delete holds its key."""

    get: Key
    put: Key
    patch: Key
    delete: Key
    value: Any  # the value of a put; for a patch, Edits or a list of them
    context: str | None


class Edits(TypedDict, total=False):
    """An update of a CRDT document. Fields are addressed by paths such as "items/apple".

    List the edits of one field as patch, drop, set, remove, add, inc. An order that would give another result is
    rejected.
    """

    set: Mapping[str, Any]
    drop: Sequence[str]
    inc: Mapping[str, int]
    add: Mapping[str, Sequence[Any]]
    remove: Mapping[str, Sequence[Any]]
    ttl: Mapping[str, Duration]
    patch: Mapping[str, Any]  # a JSON merge patch


class Range(TypedDict, total=False):
    """Selects the keys of a listing. Any option other than prefix makes it sorted.

    With an index, `prefix`, `start` and `before` apply to the field that follows those in `equal`, and not to the key.
    """

    prefix: Key
    start: Key | QueryValue  # inclusive; a whole key, including the prefix
    before: Key | QueryValue  # exclusive; a whole key, including the prefix
    after: Key | None  # the last key of the previous page, in either direction
    cursor: str | None  # the same, as the Entry.cursor of a scan with the same options
    index: str  # the name of a secondary index
    equal: Sequence[QueryValue]  # the values of its first fields
    eq: Sequence[QueryValue]  # a synonym of equal
    reverse: bool
    sorted: bool
    limit: int  # the most keys to return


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
    cursor: str | None = field(default=None, repr=False, compare=False)  # resumes a scan after this entry

    @property
    def value(self) -> Any:
        """The value as Bucket.get returns it. It is decoded once, so it can be edited in place and then stored."""
        # In Python 3.11, cached_property would run the merge functions of all threads under one lock.
        cache = vars(self)
        if "_value" not in cache:
            cache.setdefault("_value", self._resolve(self))
        return cache["_value"]

    def __getstate__(self) -> dict[str, Any]:
        """Pickle the result of the merge function instead of the function, which is often a lambda."""
        state = dict(vars(self))
        if isinstance(self._resolve, Decoder) and self._resolve.merge:
            state["_resolve"] = Decoder(self._resolve.raw, None)
            if len(self.siblings) > 1:
                state["_value"] = self.value
        return state


@dataclass(frozen=True)
class Decoder:
    """Computes Entry.value with a bucket's options."""

    raw: bool
    merge: Callable[[list[Any]], Any] | None

    def __call__(self, entry: Entry) -> Any:
        values = [sibling.data if self.raw else decode_json(entry.key, sibling.data) for sibling in entry.siblings]
        if len(values) < 2:
            return values[0] if values else None
        if self.merge is None:
            raise Conflict(f"{entry.key!r} has {len(values)} siblings; give the bucket a merge function", values)
        return self.merge(values)


@dataclass(frozen=True)
class Receipt:
    """An acknowledged write. If the key has other siblings, it has no context, and its ETag is empty.

    After a put of a document, an empty ETag means that the stored document differs from what was put, for example by
    the changes of others. A context is then still valid for the next put.
    """

    context: str | None
    etag: str


@dataclass(frozen=True)
class Index:
    """A secondary index, as described in docs/indexes.md."""

    name: str
    fields: Sequence[str]
    ready: bool
    progress: float  # of its build, from 0 to 1
    warning: str | None  # what a sample shows to be omitted or sorted wrongly, and why
    example: str | None = None  # describes an omitted key with its field
    outdated: bool = False  # it keeps the rules of an earlier release, until it is rebuilt


@dataclass(frozen=True)
class Change:
    """An event of the change feed. Only the event "change" has a timestamp and an entry."""

    event: Literal["change", "reset", "current", "cursor"]
    cursor: str
    at: str | None  # RFC 3339
    entry: Entry | None
    expired: bool = False  # the key has expired; only in a feed with `expiries`
