"""A single-file Henge client for Python 3.8 or later, with no dependencies. Copy it into your project.

    carts = Bucket("http://127.0.0.1:7420", "carts", merge=lambda carts: sorted(set().union(*carts)))
    carts.update("alice", lambda cart: sorted({*(cart or []), "milk"}))
    print(carts.get("alice"))
"""
import base64
import json
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen


class Conflict(Exception):
    """Raised when a key has siblings and no merge function was given. args[1] holds the values."""


class Bucket:
    """Reads and writes JSON values. The optional merge function reduces a list of siblings to one value."""

    def __init__(self, node, name, merge=None, token=None, timeout=10):
        self.keys, self.merge, self.timeout = f"{node}/v1/buckets/{quote(name, safe='')}/keys/", merge, timeout
        self.headers = {"Authorization": f"Bearer {token}"} if token else {}

    def get(self, key):
        """Returns the key's value, or None if it has none."""
        return self._read(key)[0]

    def put(self, key, value, context=None):
        """Stores a value. Given the causal context of a read, replaces only the versions that the read returned."""
        headers = {"Content-Type": "application/json", **({"Henge-Context": context} if context else {})}
        self._send("PUT", key, json.dumps(value).encode(), headers)

    def update(self, key, change):
        """Reads the key and stores change(value), passing None if the key is absent.

        The write is conditional, so change runs again if the key was written in the meantime.
        """
        for _ in range(1000):
            value, read = self._read(key)
            headers = {"Content-Type": "application/json", "Henge-Context": read["Henge-Context"]}
            headers.update({"If-Match": read["ETag"]} if read["ETag"] else {"If-None-Match": "*"})
            status, _, _ = self._send("PUT", key, json.dumps(change(value)).encode(), headers)
            if status != 412:
                return
        raise OSError(f"update {key}: too many concurrent writes")

    def delete(self, key):
        """Deletes a key."""
        self._send("DELETE", key)

    def _read(self, key):
        status, headers, body = self._send("GET", key)
        if status != 300:
            return None if status == 404 else json.loads(body), headers
        values = [json.loads(base64.b64decode(s["base64"])) for s in json.loads(body)["siblings"]]
        if not self.merge:
            raise Conflict(f"{key} has {len(values)} siblings", values)
        return self.merge(values), headers

    def _send(self, method, key, body=None, headers={}):
        request = Request(self.keys + quote(key, safe=""), body, {**self.headers, **headers}, method=method)
        try:
            with urlopen(request, timeout=self.timeout) as response:
                return response.status, response.headers, response.read()
        except HTTPError as response:  # urllib also raises for 300 Multiple Choices
            body = response.read()
            if response.code in (300, 412) or response.headers["Henge-Problem"] == "not_found":
                return response.code, response.headers, body
            raise OSError(f"{method} {key}: {response.code} {body.decode(errors='replace')}") from None
