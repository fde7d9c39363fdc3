"""Calls of the Python clients beside open streams.

The arguments are a node's URL, the numbers of feeds and scans, and "python" or "asyncio".
"""

import asyncio
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import henge
import henge.aio

URL, FEEDS, SCANS = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
LARGE = "x" * 100_000
BATCH: Any = [{"put": "a", "value": 1}, {"get": "large/new"}]
COUNTERS = [f"count/{i}" for i in range(32)]
TTL = 3


def increment(count: Any) -> Any:
    return (count or 0) + 1


def open_streams(bucket: Any) -> list[Any]:
    feeds = [bucket.changes("start", prefix=f"watched/{i}") for i in range(FEEDS)]
    return feeds + [bucket.scan(prefix="large/") for _ in range(SCANS)]


def check_batch(results: Any) -> None:
    assert getattr(results[1], "value", None) == LARGE, results


def run_blocking() -> None:
    with henge.Client(URL) as client, henge.Bucket(client, "streams-locks").lock("lock", ttl=f"{TTL}s") as lease:
        bucket = henge.Bucket(client, "streams")
        streams = open_streams(bucket)
        for stream in streams:
            next(stream)

        bucket.put("large/new", LARGE)
        check_batch(bucket.batch(BATCH))
        with ThreadPoolExecutor(len(COUNTERS)) as threads:
            assert set(threads.map(lambda key: bucket.update(key, increment), COUNTERS)) == {1}
        assert not lease.wait_lost(TTL)


async def run_async() -> None:
    async with henge.aio.Client(URL) as client, henge.aio.Bucket(client, "streams-locks").lock("lock", ttl=f"{TTL}s"):
        bucket = henge.aio.Bucket(client, "streams")
        streams = open_streams(bucket)
        await asyncio.gather(*(anext(stream) for stream in streams))

        await bucket.put("large/new", LARGE)
        check_batch(await bucket.batch(BATCH))
        assert set(await asyncio.gather(*(bucket.update(key, increment) for key in COUNTERS))) == {1}
        await asyncio.sleep(TTL)


with henge.Client(URL) as setup:
    henge.Bucket(setup, "streams-locks").create(policy="siblings")
    values = henge.Bucket(setup, "streams").create(policy="lww", changes=True)
    for number in range(10):
        values.put(f"large/{number}", LARGE)

if sys.argv[4] == "asyncio":
    asyncio.run(run_async())
else:
    run_blocking()
