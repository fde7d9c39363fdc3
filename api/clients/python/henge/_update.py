"""An optimistic read-modify-write. Times are in seconds."""

import inspect
import random
from asyncio import CancelledError
from collections.abc import Callable
from dataclasses import replace
from time import monotonic
from typing import Any

from . import _wire as wire
from ._call import MAX_AGE_MILLIS
from ._drivers import Detach
from ._errors import HengeError
from ._requests import Requests
from ._steps import Resolve, wait_for
from ._types import DELETE, UNCHANGED, Entry, Key
from ._update_group import Member, Proposal, UpdateGroup
from ._update_queue import Group, Place
from ._values import JSON_TYPE, encode_value, restore_numbers

# This ends an update whose function always overwrites the key. Waiting for other updates takes no attempts.
MAX_ATTEMPTS = 1000
# This bounds the conflicts that such an update causes for the others in its group.
MAX_SHARED_ATTEMPTS = 4
# The backoff of an update grows by the duration of an attempt, but by at most this much per conflict.
MAX_BACKOFF_STEP = 1.0


class Update:
    """One call of Bucket.update."""

    def __init__(self, requests: Requests, key: Key, change: Callable[[Any], Any], expiry: wire.Record) -> None:
        self._requests = requests
        self._key = key
        self._change = change
        self._expiry = wire.check_options(expiry)
        self._closed = requests.client._closed
        self._began = monotonic()
        self._late_group: Group | None = None  # in which a slow update makes its further attempts, outside the queue

    async def run(self) -> Proposal:
        requests = self._requests
        client = requests.client
        client._reset_after_fork()
        is_alone = not requests.share_updates
        params = (requests.read_params, requests.write_params)
        options = (requests.raw, requests.can_merge, params, self._expiry, is_alone)
        key = wire.encode_key(self._key)
        place = client._updates.join(requests.name, key, options, can_cancel=client._is_async, is_alone=is_alone)

        has_given_up = False
        try:
            return await self._retry(place)
        except CancelledError:
            has_given_up = True
            raise
        finally:
            place.leave(has_given_up=has_given_up)

    async def _retry(self, place: Place) -> Proposal:
        for attempts in range(1, MAX_ATTEMPTS + 1):
            attempt_began = monotonic()
            if result := await self._attempt(place):
                return result
            if attempts == MAX_SHARED_ATTEMPTS:
                place.is_alone = True

            # Slow functions run concurrently, and two that update each other's keys would conflict forever.
            if self._late_group and attempts > 1:
                delay = random.uniform(0, attempts * min(monotonic() - attempt_began, MAX_BACKOFF_STEP))
                await wait_for(self._closed, until=monotonic() + delay)
        raise HengeError({"code": "precondition_failed", "detail": f"update {self._key!r}: too many concurrent writes"})

    async def _attempt(self, place: Place) -> Proposal | None:
        """Wait for a turn and run the function once. Return None if the update must start over."""
        match self._late_group or await place.wait(self._closed):
            case Group() as group:
                member = await self._lead(group, place)
            case Member() as member:
                await self._propose(member, None)
            case HengeError() as error:
                detail = f"update {self._key!r}: waiting for other updates of the key: {error.detail}"
                raise HengeError({**error.problem, "detail": detail, "outcome": "none"})
            case _:
                raise self._closed_error("none")

        await wait_for(member.decided, self._closed)
        if not member.decided.is_set():
            raise self._closed_error("unknown" if member.proposal.has_change else "none")
        return member.result

    async def _lead(self, group: Group, place: Place) -> Member:
        entry, read_error = await self._read(group)
        updates = UpdateGroup(self._requests, group, entry, self._expiry)
        may_share = group.candidate() is not None and await updates.can_predict_value()

        member = Member(entry)
        with group.limit_hold_time():
            await self._propose(member, read_error)
        updates.add(member, place)

        if may_share and not member.proposal.needs_own_write and group.candidate():
            group.detach()
            await Detach(lambda: updates.run_shared(self._closed), updates.abandon)
        else:
            await updates.commit(self._closed)
        if group.is_late:
            self._late_group = group
        return member

    async def _read(self, group: Group) -> tuple[Entry, HengeError | None]:
        """Read the key once it is the update's turn among those of all clients.

        Without a reachable replica, return an absent entry together with the error. A put can then proceed, because it
        either becomes a sibling or fails for lack of a majority.
        """
        while not self._closed.is_set():
            age = min(1 + int(1000 * (monotonic() - self._began)), MAX_AGE_MILLIS)
            group.begin_read()
            try:
                return await self._requests.read(self._key, {"Read-Intent": "update", "Update-Age": str(age)}), None
            except HengeError as error:
                if error.code == "no_replica":
                    return self._requests.entry(self._key, [], error.problem), error
                if error.retryable:
                    group.record_failure(error)
                if error.code != "contended":  # the node has held the read for a while, so we need no backoff
                    raise
        raise self._closed_error("none")

    async def _propose(self, member: Member, read_error: HengeError | None) -> None:
        """Call the function with a value of its own, and encode the result before another task can edit it."""
        entry = replace(member.entry, key=self._key, _resolve=self._requests.decoder)
        try:
            value = self._change(entry.value)
            if inspect.isawaitable(value):
                value = await Resolve(value)
            if value is None:
                raise TypeError(f"update {self._key!r}: the function returned None; want a value, UNCHANGED or DELETE")
            member.proposal = self._encode(entry, value, read_error)
        except Exception as error:
            # An exception such as "sold out" may result only from the value that the read has missed.
            member.proposal = Proposal(error=read_error or error)

        if self._closed.is_set() and member.proposal.has_change:
            raise self._closed_error("none")
        member.proposed.set()

    def _encode(self, entry: Entry, value: Any, read_error: HengeError | None) -> Proposal:
        if value is UNCHANGED or (value is DELETE and not entry.siblings):
            return Proposal(entry._resolve(entry), read_error)  # the function may have edited entry.value
        if value is DELETE:
            return Proposal(is_delete=True)

        body, content_type = encode_value(value, raw=self._requests.raw)
        if content_type == JSON_TYPE and not self._requests.raw:
            body = restore_numbers(body, [sibling.data for sibling in entry.siblings])
        return Proposal(value, body=body, content_type=content_type)

    def _closed_error(self, outcome: str) -> HengeError:
        detail = f"update in bucket {self._requests.name}: the client was closed"
        return HengeError({"code": "closed", "detail": detail, "outcome": outcome})
