"""Updates that share their writes, which tasks can start in a known order. The argument is the URL of a node."""

import asyncio
import json
import sys
import unittest
from collections.abc import Callable
from typing import Any
from unittest.mock import patch

from henge import DELETE, UNCHANGED, HengeError, Receipt
from henge import Bucket as BlockingBucket
from henge._exchange import Exchange
from henge._requests import Requests
from henge._steps import Wait
from henge.aio import Bucket, Client

URL = sys.argv.pop()
MAX_VALUE_BYTES = 100


def append(item: str) -> Callable[[Any], Any]:
    return lambda items: [*(items or []), item]


def decline(items: list[str]) -> None:
    seen = "".join(items)
    items.clear()  # which no other caller may notice
    raise LookupError(seen)


class SharedUpdateTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.client = await self.enterAsyncContext(Client(URL, timeout=25))
        self.lists = await Bucket(self.client, "shared-lists").create(linearizable=True)
        await self.lists.put(self.id(), [], ttl="1h", meta={"by": "setup"})

        # A pause of this process must not split a group.
        for limit in ("_update_queue.MAX_SHARE_TIME", "_update_group.MAX_SHARE_TIME", "_update_queue.MAX_HOLD_TIME"):
            self.enterContext(patch(f"henge.{limit}", 60))

        self.writes: list[str] = []
        self.before_write: list[Callable[[], Any]] = []  # each can return the problem of the next write
        write = Requests.write

        async def record_write(
            requests: Requests, method: str, key: str, options: Any, body: bytes = b"", **rest: Any
        ) -> Receipt:
            if self.before_write and (problem := self.before_write.pop()()):
                raise HengeError(problem)
            if len(body) > MAX_VALUE_BYTES:
                raise HengeError({"code": "too_large"})
            receipt = await write(requests, method, key, options, body, **rest)
            self.writes.append("".join(json.loads(body or b"[]")))
            return receipt

        self.enterContext(patch.object(Requests, "write", record_write))

    async def run_group(self, *changes: Any, bucket: Bucket | None = None) -> list[str]:
        """Queue functions or calls behind another update, and describe their results."""
        bucket = bucket or self.lists
        calls = [bucket.update(self.id(), c) if callable(c) else c for c in (lambda _: UNCHANGED, *changes)]
        self.tasks = [asyncio.create_task(call) for call in calls]

        def describe(result: Any) -> str:
            if isinstance(result, HengeError):
                return f"{result.code} {result.outcome}"
            return repr(result) if isinstance(result, BaseException) else "".join(result or [])

        return list(map(describe, await asyncio.gather(*self.tasks, return_exceptions=True)))[1:]

    async def test_callers_see_each_other_and_keep_attributes(self) -> None:
        [before] = (await self.lists.read(self.id())).siblings
        results = await self.run_group(append("a"), decline, lambda _: UNCHANGED, append("b"))
        self.assertEqual((results, self.writes), (["a", "LookupError('a')", "a", "ab"], ["ab"]))
        [after] = (await self.lists.read(self.id())).siblings
        self.assertEqual((after.meta, after.expires_at), (before.meta, before.expires_at))

    async def test_all_functions_run_again_after_conflict(self) -> None:
        items = ["a", "lost"]
        self.before_write = [lambda: {"code": "precondition_failed"}]
        results = await self.run_group(lambda _: [items.pop()], decline, append("b"))
        self.assertEqual((results, self.writes), (["a", "LookupError('a')", "ab"], ["ab"]))

    async def test_failed_function_runs_again_after_unknown_outcome(self) -> None:
        self.before_write = [lambda: {"code": "timeout", "outcome": "unknown", "retryable": True}]
        results = await self.run_group(append("a"), decline, append("b"))
        self.assertEqual(results, ["timeout unknown", "LookupError('')", "timeout unknown"])

    async def test_cancellations_do_not_end_the_write(self) -> None:
        async def cancel_self(_: Any) -> None:
            self.tasks[2].cancel()
            await asyncio.sleep(60)

        self.before_write = [lambda: not self.tasks[1].cancel()]
        results = await self.run_group(append("a"), cancel_self, append("b"))
        self.assertEqual((results[2], self.writes), ("ab", ["ab"]))
        self.assertTrue(self.tasks[1].cancelled() and self.tasks[2].cancelled())

    async def test_write_stops_when_its_last_caller_leaves(self) -> None:
        send = Exchange.send

        async def lose_first_write(exchange: Exchange, method: str, *args: Any) -> None:
            if method == "POST" and not self.tasks[1].done():
                for task in self.tasks[1:3]:
                    task.cancel()
                await Wait(0)
                raise HengeError({"code": "unreachable", "retryable": True})
            await send(exchange, method, *args)

        with patch.object(Exchange, "send", lose_first_write):
            results = await self.run_group(append("a"), append("b"), decline)
        self.assertEqual((results[2], self.writes), ("LookupError('')", []))

    async def test_slow_member_is_not_overtaken(self) -> None:
        async def pay(_: Any) -> list[str]:
            await asyncio.sleep(0.1)
            return ["paid"]

        with patch("henge._update_group.MAX_SHARE_TIME", 0.025), patch("henge._update_queue.MAX_HOLD_TIME", 120):
            await self.run_group(lambda _: ["placed"], pay, lambda _: ["shipped"])
        self.assertEqual(await self.lists.get(self.id()), ["shipped"])

    async def test_declined_function_does_not_run_again_without_sharing(self) -> None:
        seen: list[int] = []

        def take(units: list[str]) -> Any:
            if not seen:
                BlockingBucket(URL, "shared-lists").put(self.id(), ["u"] * 10)
            seen.append(len(units))
            return units[1:] if units else UNCHANGED

        for share_updates, sold_out in [(True, 3), (False, 0)]:
            seen.clear()
            stock = Bucket(self.client, "shared-lists", share_updates=share_updates)
            await stock.put(self.id(), ["u"])
            await self.run_group(*[take] * 4, bucket=stock)
            self.assertEqual((len(await stock.get(self.id())), seen.count(0)), (6, sold_out))

    async def test_oversized_value_fails_alone(self) -> None:
        results = await self.run_group(append("a"), append("x" * MAX_VALUE_BYTES), lambda items: [items[-1][0], "b"])
        self.assertEqual(results, ["a", "too_large none", "ab"])

    async def test_nested_update_does_not_block_the_group(self) -> None:
        async def nest(items: list[str]) -> list[str]:
            if "n" not in items:
                await self.lists.update(self.id(), append("n"))
            return [*items, "x"]

        with patch("henge._update_group.MAX_SHARE_TIME", 0.025):
            self.assertEqual(await self.run_group(append("a"), nest), ["a", "anx"])

    async def test_deletes_and_other_options_are_not_shared(self) -> None:
        strong = Bucket(self.client, "shared-lists", w="all").update(self.id(), append("b"))
        expiring = self.lists.update(self.id(), append("d"), ttl="2h")
        await self.run_group(append("a"), strong, append("c"), expiring, append("e"), lambda _: DELETE, append("f"))
        self.assertEqual(self.writes, ["a", "ab", "abc", "abcd", "abcde", "", "f"])

    async def test_objects_are_shared_unless_they_are_documents(self) -> None:
        documents = await Bucket(self.client, "shared-documents").create(policy="merge")
        for bucket in (self.lists, documents):
            await bucket.put(self.id(), {"a": 1})
            await self.run_group(lambda fields: fields | {"b": 1}, lambda fields: fields | {"c": 1}, bucket=bucket)
        self.assertEqual(self.writes, ["a", "abc", "a", "ab", "abc"])

    async def test_outage_fails_all_waiters_after_two_reads(self) -> None:
        async def time_out(*_: Any) -> None:
            await Wait(0)
            raise HengeError({"code": "timeout", "retryable": True})

        with patch.object(Requests, "read", side_effect=time_out) as read:
            self.assertEqual(await self.run_group(*[append("a")] * 100), ["timeout none"] * 100)
        self.assertEqual(read.call_count, 2)


unittest.main()
