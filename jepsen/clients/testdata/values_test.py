"""The Python client stores what the caller meant, or raises before it writes. The argument is the URL of a node."""

import json
import pickle
import sys
import unittest
from datetime import UTC, datetime, timedelta
from typing import Any

import henge
from henge import Bucket, Client, Entry, HengeError

client = Client(sys.argv.pop())
bucket = Bucket(client, "sessions")
raw = Bucket(client, "sessions", raw=True)
documents = Bucket(client, "documents")


def seconds_left(entry: Entry) -> float:
    return (datetime.fromisoformat(entry.siblings[0].expires_at or "") - datetime.now(UTC)).total_seconds()


class ValuesTest(unittest.TestCase):
    def test_update_that_edits_in_place_and_returns_none(self) -> None:
        bucket.put(self.id(), [["milk"]])
        self.assertRaises(TypeError, bucket.update, self.id(), lambda cart: cart.append("tea"))
        self.assertRaises(TypeError, bucket.update, self.id(), lambda cart: cart[0].append("tea"))
        self.assertEqual(bucket.get(self.id()), [["milk"]])

    def test_update_that_only_returns_none(self) -> None:
        bucket.put(self.id(), ["milk"])
        self.assertRaisesRegex(TypeError, "returned None", bucket.update, self.id(), lambda _: None)
        self.assertEqual(bucket.get(self.id()), ["milk"])

    def test_list_of_edits(self) -> None:
        documents.patch(self.id(), [{"drop": ["a"]}, {"set": {"a": 1}, "ttl": {"a": timedelta(hours=1)}}])
        self.assertRaises(TypeError, documents.patch, self.id(), '{"drop": ["a"]}')
        self.assertEqual(documents.get(self.id()), {"a": 1})

    def test_condition_that_cannot_be_an_etag(self) -> None:
        key = self.id()
        replaced = bucket.put(key, "first")
        receipt = bucket.put(key, "second")
        mistakes: Any = [
            (TypeError, {"if_match": True}),
            (TypeError, {"if_none_match": True}),
            (TypeError, {"if_none_match": receipt}),
            (ValueError, {"if_none_match": "true"}),
            (ValueError, {"if_none_match": f'"{receipt.etag}"'}),
        ]
        for error, options in mistakes:
            self.assertRaisesRegex(error, "not an ETag", bucket.put, key, "third", **options)
            self.assertRaisesRegex(error, "not an ETag", bucket.batch, [{"delete": key, **options}])
        self.assertRaises(HengeError, bucket.put, key, "third", if_none_match=receipt.etag)
        self.assertEqual(bucket.get(key), "second")
        bucket.put(key, "third", if_none_match=replaced.etag)

    def test_update_keeps_kind_of_json(self) -> None:
        redis_hash = "application/vnd.henge.hash+json"
        for stored, want in [(redis_hash, redis_hash), ("text/plain", "application/json")]:
            bucket.put(self.id(), {"name": "Ann"}, content_type=stored)
            bucket.update(self.id(), lambda user: {**user, "city": "Oslo"})
            self.assertEqual(bucket.read(self.id()).siblings[0].content_type, want)

    def test_entries_keep_edits(self) -> None:
        key = self.id()
        bucket.put(key, ["milk"])
        change = next(change for change in bucket.changes("start", prefix=key) if change.entry)
        for entry in [bucket.read(key), *bucket.scan(prefix=key), *bucket.batch([{"get": key}]), change.entry]:
            assert isinstance(entry, Entry)
            entry.value.append("tea")
            bucket.put(key, entry.value, entry.context)
            self.assertEqual(bucket.get(key), ["milk", "tea"])

    def test_update_keeps_digits(self) -> None:
        for name in ("sessions", "documents"):
            stored = Bucket(client, name, raw=True)
            stored.put(self.id(), b'{"amount":12345678.123456789012,"id":1895131128281567233,"s":"12345678.12345679"}')
            Bucket(client, name).update(self.id(), lambda value: {**value, "seen": 1})
            want = {"amount": "12345678.123456789012", "id": 1895131128281567233, "s": "12345678.12345679", "seen": 1}
            self.assertEqual(json.loads(stored.get(self.id()), parse_float=str), want)

    def test_update_rejects_ambiguous_digits(self) -> None:
        for text in (b"[0.1,0.10000000000000000001]", b"[0.10000000000000000001]"):
            raw.put(self.id(), text)
            self.assertRaises(ValueError, bucket.update, self.id(), lambda numbers: [0.1, numbers[-1]])
            self.assertEqual(raw.get(self.id()), text)
            self.assertEqual(bucket.update(self.id(), lambda _: [2.5]), [2.5])

    def test_nan_warns(self) -> None:
        with self.assertWarnsRegex(RuntimeWarning, "NaN") as caught:
            bucket.put(self.id(), {"t": float("nan")})
        self.assertEqual(caught.filename, __file__)
        self.assertWarnsRegex(RuntimeWarning, "Infinity", bucket.batch, [{"put": self.id(), "value": [float("inf")]}])
        self.assertEqual(bucket.get(self.id()), [float("inf")])

    def test_duplicate_names(self) -> None:
        bucket.put(self.id(), {17: 1})
        self.assertRaisesRegex(ValueError, "'17'", bucket.update, self.id(), lambda c: {**c, 17: c.get(17, 0) + 1})
        self.assertEqual(raw.get(self.id()), b'{"17": 1}')

        edits = {"inc": {17: 1, "17": 1}}
        self.assertRaises(ValueError, documents.patch, self.id(), edits)
        self.assertRaises(ValueError, documents.batch, [{"patch": self.id(), "value": edits}])

    def test_text(self) -> None:
        raw.put("text", "two apples")
        self.assertEqual(raw.get("text"), b"two apples")
        self.assertRaisesRegex(json.JSONDecodeError, "'text'.*raw", bucket.get, "text")
        raw.batch([{"put": "text", "value": "hello"}])
        self.assertEqual(raw.get("text"), b"hello")
        raw.put("text", b"\xff")
        self.assertRaisesRegex(UnicodeDecodeError, "'text'.*raw", bucket.get, "text")

    def test_pickle(self) -> None:
        lists = Bucket(client, "pickles", merge=lambda siblings: sum(siblings))
        context = lists.read(self.id()).context
        for number, total in [(1, 1), (2, 3)]:
            lists.put(self.id(), number, context)
            entry = lists.read(self.id())
            copy = pickle.loads(pickle.dumps(entry))
            self.assertEqual((copy, copy.value), (entry, total))

    def test_durations(self) -> None:
        hour = timedelta(hours=1)
        cases: list[Any] = [{"ttl": 3600}, {"ttl": 3600.5}, {"ttl": hour}, {"expires_at": datetime.now(UTC) + hour}]
        for number, options in enumerate(cases):
            bucket.put(f"ttl/put/{number}", 1, **options)
            bucket.update(f"ttl/update/{number}", lambda _: 1, **options)
            bucket.batch([options | {"put": f"ttl/batch/{number}", "value": 1}])
        documents.patch(self.id(), {"set": {"a": 1}, "ttl": {"a": hour}})
        self.assertEqual([round(seconds_left(entry) / 600) for entry in bucket.scan(prefix="ttl/")], [6] * 12)

        self.assertRaisesRegex(ValueError, "time zone", bucket.put, self.id(), 1, expires_at=datetime(2100, 1, 1))
        with self.assertRaisesRegex(HengeError, "bad_value"):
            bucket.update(self.id(), lambda _: 1, expires_at=datetime.now(UTC) - hour)

    def test_unchanged_and_delete(self) -> None:
        key = self.id()
        etag = bucket.put(key, [1]).etag
        self.assertEqual(bucket.update(key, lambda items: items.clear() or henge.UNCHANGED), [1])
        self.assertEqual(bucket.read(key).etag, etag)

        def delete_while_another_writes(items: list[int]) -> Any:
            bucket.put(key, [2])
            return henge.DELETE if items == [1] else henge.UNCHANGED

        self.assertEqual(bucket.update(key, delete_while_another_writes), [2])
        for _ in range(2):
            self.assertIsNone(bucket.update(key, lambda _: henge.DELETE))
            self.assertEqual(list(bucket.keys(prefix=key)), [])


unittest.main()
