"""Secondary indexes in the Python client. The arguments are the URL of a node and the file of conformance cases."""

import inspect
import json
import sys
import unittest
from collections.abc import AsyncIterator, Iterator
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from typing import Any

from henge import Bucket, HengeError, aio

CONFORMANCE = json.loads(Path(sys.argv.pop()).read_text())
URL = sys.argv.pop()


async def complete(call: Any) -> Any:
    """Return the result of a call or listing, in either interface."""
    if isinstance(call, AsyncIterator):
        return [item async for item in call]
    if isinstance(call, Iterator):
        return list(call)
    return await call if inspect.isawaitable(call) else call


class BlockingTest(unittest.IsolatedAsyncioTestCase):
    async def create(self, name: str) -> Any:
        return Bucket(URL, f"python-{name}").create()

    async def test_conformance(self) -> None:
        self.assertTrue(CONFORMANCE["cases"])
        for case in CONFORMANCE["cases"]:
            bucket = await self.create(case["bucket"])
            for key, texts in case["values"].items():
                seed = await complete(bucket.put(key, b"seed"))
                for text in texts:
                    await complete(bucket.put(key, text.encode(), seed.context))
            await complete(bucket.ensure_index("ix", *case["fields"]))

            for query in case["queries"]:
                options = {"start" if name == "from" else name: value for name, value in query.items()}
                want = options.pop("error", None) or options.pop("keys")
                try:
                    got = await complete(bucket.keys(index="ix", **options))
                except HengeError as error:
                    got = error.code
                self.assertEqual(got, want, f"{case['name']}: {query}")

        bucket = await self.create("rejected")
        for case in CONFORMANCE["rejected"]:
            with self.assertRaisesRegex(HengeError, "code bad_value", msg=case["name"]):
                await complete(bucket.ensure_index("ix", *case["fields"]))

    async def test_typed_values_and_pages(self) -> None:
        orders = await self.create("typed")
        for day in (1, 2, 3):
            await complete(orders.put(f"o{day}", {"paid": False, "total": 0, "created": f"2026-12-0{day}T00:00:00Z"}))
        await complete(orders.ensure_index("ix", "paid", "total:number", "created:time"))

        second_day = datetime(2026, 12, 2, 1, tzinfo=timezone(timedelta(hours=1)))
        for total, start in [(0, second_day), (Decimal("0.00"), date(2026, 12, 2))]:
            query = {"index": "ix", "equal": [False, total], "start": start, "limit": 1}
            [first] = await complete(orders.scan(**query))
            [second] = await complete(orders.scan(**query, cursor=first.cursor))
            self.assertEqual((first.key, second.key, second.value["total"]), ("o2", "o3", 0))

        invalid: Any = [{"equal": "paid"}, {"equal": [None]}, {"start": float("nan")}, {"start": datetime(2026, 1, 1)}]
        for options in [*invalid, {"index": ""}, {"after": "o1"}, {"equal": None}, {"eq": None}]:
            with self.assertRaises((TypeError, ValueError)):
                await complete(orders.keys(**{"index": "ix", **options}))

    async def test_time_as_bound_of_keys(self) -> None:
        readings = await self.create("readings")
        early, noon = (datetime(2026, 11, 2, hour, tzinfo=UTC) for hour in (11, 12))
        for time in (early, noon):
            await complete(readings.put(time.isoformat(), 1))

        invalid: Any = [{"start": noon}, {"before": noon}, {"prefix": noon}, {"before": noon, "after": "a"}]
        for options in invalid:
            with self.assertRaisesRegex(TypeError, "not a datetime"):
                await complete(readings.keys(**options))
        self.assertEqual(await complete(readings.keys(before=noon.isoformat())), [early.isoformat()])
        self.assertEqual(await complete(readings.keys(before=noon.date())), [])

    async def test_eq_is_a_synonym(self) -> None:
        orders = await self.create("synonym")
        for status in ("open", "paid"):
            await complete(orders.put(status, {"status": status}))
        await complete(orders.ensure_index("ix", "status"))
        self.assertEqual(await complete(orders.keys(index="ix", eq=["paid"])), ["paid"])

    async def test_typed_bound_of_untyped_field(self) -> None:
        orders = await self.create("untyped")
        for field in ("total", "at", "paid"):
            await complete(orders.ensure_index(field, field))
        await complete(orders.put("o1", {"total": "250", "at": "2026-03-01T23:00:00-05:00", "paid": False}))

        outside: Any = [
            {"index": "total", "before": 50},
            {"index": "total", "start": Decimal(1000)},
            {"index": "total", "from": 1000.5},
            {"index": "at", "before": datetime(2026, 3, 2, tzinfo=UTC)},
        ]
        for query in outside:
            with self.assertRaisesRegex(HengeError, "total:number|at:time"):
                await complete(orders.keys(**query))
        for index, before in [("total", 300), ("total", "50"), ("at", date(2026, 3, 2)), ("paid", True)]:
            self.assertEqual(await complete(orders.keys(index=index, before=before)), ["o1"])

    async def test_list_and_drop(self) -> None:
        orders = await self.create("dropped")
        await complete(orders.put("o1", {"status": "paid"}))
        with self.assertWarnsRegex(RuntimeWarning, "stauts"):
            await complete(orders.ensure_index("ix", "stauts"))
        with self.assertRaisesRegex(HengeError, "code index_exists"):
            await complete(orders.ensure_index("ix", "status"))
        [index] = await complete(orders.indexes())
        self.assertEqual((index.name, index.fields, index.ready), ("ix", ["stauts"], True))
        self.assertEqual(index.example, 'key "o1"')

        await complete(orders.drop_index("ix"))
        with self.assertRaisesRegex(HengeError, "code no_index"):
            await complete(orders.keys(index="ix"))
        with self.assertRaises(ValueError):
            await complete(orders.drop_index(".."))


class AsyncioTest(BlockingTest):
    async def create(self, name: str) -> Any:
        return await aio.Bucket(URL, f"asyncio-{name}").create()


unittest.main()
