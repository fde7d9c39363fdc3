"""Adds an item to a cart that has siblings. The argument is the URL of a node, and the caller checks the result."""

import sys

from henge import Bucket


def merge(siblings: list[list[str]]) -> list[str]:
    return sorted({item for cart in siblings for item in cart})


carts = Bucket(sys.argv[1], "carts", merge=merge)
carts.update("carol", lambda cart: merge([cart or [], ["milk"]]))
