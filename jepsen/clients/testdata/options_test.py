"""No call of the Python client drops an option silently. The argument is the OpenAPI document."""

import inspect
import re
import sys
import unittest
import warnings
from collections.abc import AsyncIterator, Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from itertools import product
from pathlib import Path
from typing import Any, get_args
from unittest.mock import patch
from uuid import UUID

from henge import Bucket, HengeError, aio
from henge._call import Call

# Users also try the names of the HTTP interface.
HTTP_NAMES = set(re.findall(r"name: (\w+),?\s+in: query", Path(sys.argv.pop()).read_text()))
SAMPLES = ["7s", 7, True, ["7"], {"a": "7"}]
LISTINGS: list[dict[str, Any]] = [{}, {"start": "0"}, {"after": "0"}, {"index": "ix"}, {"index": "ix", "equal": ["a"]}]

# Each call has a method, its arguments, and the options to which the test adds one.
CALLS: list[tuple[str, tuple[Any, ...], dict[str, Any]]] = [
    *[(method, (), {}) for method in ("create", "indexes", "changes")],
    *[(method, ("k",), {}) for method in ("get", "read", "delete", "lock", "ensure_index", "drop_index")],
    *[(method, (), options) for method in ("keys", "scan") for options in LISTINGS],
    *[("batch", (), {verb: "k"}) for verb in ("get", "delete")],
    *[("batch", (), {verb: "k", "value": {}}) for verb in ("put", "patch")],
    ("put", ("k", 1), {}),
    ("patch", ("k", {}), {}),
    ("renew", ("k", 1), {}),
    ("update", ("k", lambda _: 1), {}),
]

# These take effect in the client, and have tests of their own.
LOCAL_OPTIONS = {("changes", "progress"), ("lock", "wait")}


def declared_options(method: Any) -> Iterator[str]:
    for parameter in inspect.signature(method).parameters.values():
        if parameter.kind is parameter.VAR_KEYWORD:
            yield from get_args(parameter.annotation)[0].__annotations__
        elif parameter.default is not parameter.empty:
            yield parameter.name


class OptionsTest(unittest.IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        self.requests: list[str] = []

        async def record(_: Call, method: str, path: str, headers: Any, body: bytes = b"") -> None:
            if "Read-Intent" in headers:
                raise HengeError({"code": "not_found"})  # so that an update reaches its write
            self.requests.append(f"{method} {path} {headers} {body!r}")
            raise HengeError({"code": "bad_value", "status": 400})

        self.enterContext(patch.object(Call, "request", record))
        for module in ("_wire", "_lock"):
            self.enterContext(patch(f"henge.{module}.uuid4", lambda: UUID(int=0)))
        self.enterContext(warnings.catch_warnings(action="error"))

    async def first_request(self, bucket: Any, method: str, args: Any, options: dict[str, Any]) -> str | None:
        """Return what a call sends, or None if it fails or warns first."""
        self.requests.clear()
        try:
            result = bucket.batch([options]) if method == "batch" else getattr(bucket, method)(*args, **options)
            match result:
                case Iterator():
                    next(result)
                case AsyncIterator():
                    await anext(result)
                case AbstractContextManager():
                    self.enterContext(result)
                case AbstractAsyncContextManager():
                    await self.enterAsyncContext(result)
                case _ if inspect.isawaitable(result):
                    await result
        except HengeError:
            pass
        except (TypeError, ValueError, Warning):
            return None
        return self.requests[0]

    async def test_each_option_is_sent_or_rejected(self) -> None:
        methods = {name for name in vars(Bucket) if not name.startswith("_")}
        self.assertEqual({method for method, _, _ in CALLS}, methods)
        self.assertIn("eq", HTTP_NAMES)
        names = HTTP_NAMES.union(*(declared_options(getattr(Bucket, method)) for method in methods))

        dropped = set()
        for interface, (method, args, base) in product((Bucket, aio.Bucket), CALLS):
            bucket = interface("http://127.0.0.1:1", "b")
            plain = await self.first_request(bucket, method, args, base)
            assert plain
            self.assertEqual(await self.first_request(bucket, method, args, base), plain)

            for name, value in product(names - base.keys(), SAMPLES):
                is_implied = f"{name}=true" in plain
                if not is_implied and await self.first_request(bucket, method, args, {**base, name: value}) == plain:
                    dropped.add((method, name))
        self.assertEqual(dropped, LOCAL_OPTIONS)


unittest.main()
