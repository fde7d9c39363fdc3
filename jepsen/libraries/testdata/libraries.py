"""Runs a scenario of libraries_test.go: python3 libraries.py LIBRARY URL URL URL"""

import sys

import limits
import limits.storage
import limits.strategies
import redis

HOUR = 3600


def run_limits(key, urls):
    storages = [limits.storage.storage_from_string(url) for url in urls]  # a limiter holds only a weak reference
    limiters = [limits.strategies.FixedWindowRateLimiter(storage) for storage in storages]
    for i in range(9):
        yield "admitted" if limiters[i % len(urls)].hit(limits.parse("5/hour"), key) else "limited"


def run_lock(key, urls):
    clients = [redis.from_url(url) for url in urls]
    first = clients[0].lock(key, timeout=HOUR)
    second = clients[1].lock(key, timeout=HOUR)

    for lock in first, second:
        yield "acquired" if lock.acquire(blocking=False) else "refused"

    first.extend(HOUR)
    yield "extended" if clients[2].ttl(key) > HOUR else "unchanged"

    first.release()
    yield "released"
    yield "acquired" if second.acquire(blocking=False) else "refused"


name, *urls = sys.argv[1:]
print(*{"limits": run_limits, "redis-py": run_lock}[name](name, urls))
