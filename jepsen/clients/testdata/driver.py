"""Runs the commands of the conformance suite with the Python client, or with henge.aio. See driver_test.go."""

import asyncio
import json
import math
import os
import sys
import threading
import traceback
from base64 import b64decode, b64encode
from collections.abc import Callable
from contextlib import AsyncExitStack, ExitStack, aclosing, suppress
from typing import Any

from henge import DELETE, UNCHANGED, Bucket, Client, Entry, HengeError, Key, Lease, Receipt, aio

Message = dict[str, Any]

config = json.loads(sys.argv[1])
options = {"token": config["token"], "ca": config["ca"], "timeout": config["timeout_ms"] / 1000}
client = Client(config["urls"], **options)
aio_client = aio.Client(config["urls"], **options)
output_lock = threading.Lock()
leases: dict[int, tuple[Lease, ExitStack]] = {}  # by token
aio_leases: dict[int, tuple[aio.Lease, AsyncExitStack]] = {}


def key_of(command: Message) -> Key:
    key = b64decode(command.get("key", ""))
    with suppress(UnicodeDecodeError):
        return key.decode()
    return key


def value_of(command: Message) -> Any:
    data = b64decode(command.get("value", ""))
    return json.loads(data) if command["op"] == "patch" else data


def item_of(command: Message) -> Any:
    item = {command["op"]: key_of(command), **command["options"]}
    if command["op"] in ("put", "patch"):
        item["value"] = value_of(command)
    return item


def encode(result: Entry | Receipt | HengeError | bytes) -> Any:
    if isinstance(result, bytes):
        return b64encode(result).decode()
    if isinstance(result, HengeError):
        return {"error": str(result), "code": result.code, "outcome": result.outcome}

    message: Message = {"context": result.context, "etag": result.etag}
    if isinstance(result, Entry):
        message["key"] = result.key.encode() if isinstance(result.key, str) else result.key
        message["siblings"] = [{"data": s.data, "meta": s.meta, "expires": s.expires_at} for s in result.siblings]
    return message


def watch(bucket: Bucket, prefix: Key, count: int) -> list[Entry]:
    entries = []
    for change in bucket.changes("start", prefix=prefix):
        if change.entry:
            entries.append(change.entry)
        if len({entry.key for entry in entries}) == count:
            break
    return entries


def run(command: Message) -> Any:
    op = command["op"]
    bucket = Bucket(client, command["bucket"], strict=command.get("strict"))
    key = key_of(command)
    token = command.get("token", 0)
    match op:
        case "get":
            return encode(bucket.read(key))
        case "put" | "patch":
            return encode(getattr(bucket, op)(key, value_of(command), **command["options"]))
        case "delete":
            return encode(bucket.delete(key, **command["options"]))
        case "renew":
            return encode(bucket.renew(key, **command["options"]))
        case "increment":
            return bucket.update(key, lambda old: {"count": old["count"] + 1 if old else 1})
        case "batch":
            return {"items": bucket.batch(map(item_of, command["items"]))}
        case "scan":
            return {"items": list(bucket.scan(prefix=key, sorted=True))}
        case "query":
            return {"items": list(bucket.scan(index=str(key), equal=[value_of(command)]))}
        case "watch":
            return {"items": watch(bucket, key, command["count"])}
        case "create":
            bucket.create(**json.loads(value_of(command)))
        case "remove":
            bucket.update(key, lambda _: DELETE)
        case "fence":
            bucket.update(key, lambda old: UNCHANGED if old and old["count"] > token else {"count": token})
        case "lock" | "try-lock":
            block = ExitStack()
            lease = block.enter_context(bucket.lock(key, wait=math.inf if op == "lock" else 0, **command["options"]))
            leases[lease.token] = (lease, block)
            return {"token": lease.token}
        case "check":
            leases[token][0].check()
        case "unlock":
            leases.pop(token)[1].close()
        case "pid":
            return {"pid": os.getpid()}
        case _:
            raise ValueError(f"unknown operation {op}")
    return {}


async def watch_aio(bucket: aio.Bucket, prefix: Key, count: int) -> list[Entry]:
    entries = []
    async with aclosing(bucket.changes("start", prefix=prefix)) as feed:
        async for change in feed:
            if change.entry:
                entries.append(change.entry)
            if len({entry.key for entry in entries}) == count:
                break
    return entries


async def run_aio(command: Message) -> Any:
    op = command["op"]
    bucket = aio.Bucket(aio_client, command["bucket"], strict=command.get("strict"))
    key = key_of(command)
    token = command.get("token", 0)
    match op:
        case "get":
            return encode(await bucket.read(key))
        case "put" | "patch":
            return encode(await getattr(bucket, op)(key, value_of(command), **command["options"]))
        case "delete":
            return encode(await bucket.delete(key, **command["options"]))
        case "renew":
            return encode(await bucket.renew(key, **command["options"]))
        case "increment":
            return await bucket.update(key, lambda old: {"count": old["count"] + 1 if old else 1})
        case "batch":
            return {"items": await bucket.batch(map(item_of, command["items"]))}
        case "scan":
            return {"items": [entry async for entry in bucket.scan(prefix=key, sorted=True)]}
        case "query":
            return {"items": [entry async for entry in bucket.scan(index=str(key), equal=[value_of(command)])]}
        case "watch":
            return {"items": await watch_aio(bucket, key, command["count"])}
        case "create":
            await bucket.create(**json.loads(value_of(command)))
        case "remove":
            await bucket.update(key, lambda _: DELETE)
        case "fence":
            await bucket.update(key, lambda old: UNCHANGED if old and old["count"] > token else {"count": token})
        case "lock" | "try-lock":
            block = AsyncExitStack()
            lock = bucket.lock(key, wait=math.inf if op == "lock" else 0, **command["options"])
            lease = await block.enter_async_context(lock)
            aio_leases[lease.token] = (lease, block)
            return {"token": lease.token}
        case "check":
            aio_leases[token][0].check()
        case "unlock":
            await aio_leases.pop(token)[1].aclose()
        case "pid":
            return {"pid": os.getpid()}
        case _:
            raise ValueError(f"unknown operation {op}")
    return {}


def respond(command: Message, get_result: Callable[[], Any]) -> None:
    try:
        result = get_result()
    except HengeError as error:
        result = encode(error)
    except Exception:
        traceback.print_exc()
        os._exit(1)

    with output_lock:
        print(json.dumps({"id": command["id"], **result}, default=encode), flush=True)


def start(command: Message) -> None:
    if config["language"] == "asyncio":
        future = asyncio.run_coroutine_threadsafe(run_aio(command), loop)
        future.add_done_callback(lambda _: respond(command, future.result))
    else:
        threading.Thread(target=respond, args=[command, lambda: run(command)], daemon=True).start()


loop = asyncio.new_event_loop()
threading.Thread(target=loop.run_forever, daemon=True).start()
for line in sys.stdin:
    start(json.loads(line))
