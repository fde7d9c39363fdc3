"""Replays the traces of the update queue in simulated time. The argument is their file."""

import json
import sys
import unittest
from pathlib import Path
from typing import Any
from unittest import mock

from henge import HengeError
from henge._signals import Signal
from henge._update_queue import Group, Outcome, Place, UpdateQueues

TRACES = json.loads(Path(sys.argv.pop()).read_text())["traces"]
OUTCOMES: dict[str, Outcome] = {"write": "written", "skip": "unwritten", "reject": "rejected", "abandon": "abandoned"}


class Replay:
    def __init__(self) -> None:
        self.now = 0.0
        self.queues = UpdateQueues()
        self.places: dict[str, Place] = {}
        self.groups: dict[str, Group] = {}
        self.left: dict[str, Place] = {}
        self.writes: dict[str, Signal] = {}  # by leader, until they are cancelled

    def apply(self, step: dict[str, Any], name: str) -> None:
        match step["do"]:
            case "join":
                self.places[name] = self.queues.join(
                    "b", b"k", step.get("options"), can_cancel="uncancellable" not in step, is_alone="alone" in step
                )
            case "cancel":
                self.left[name] = self.places.pop(name)
                self.left[name].leave(has_given_up=True)
            case "requeue":
                self.places[name].requeue()
            case "unshare":
                self.places[name].is_alone = True
            case "sleep":
                self.now += step["ms"] / 1000
                self.queues._queues["b", b"k"].dispatch()  # as the first waiter does
            case "read":
                self.groups[name].begin_read()
            case "run":
                with self.groups[name].limit_hold_time():
                    self.now += step.get("ms", 0) / 1000
                    self.groups[name].queue.dispatch()  # as the first waiter does
            case "invite":
                while self.groups[name].invite(name):
                    pass
            case "hold":
                self.places[name].hold()
            case "detach":
                self.groups[name].detach()
            case "send":
                writers = [(self.places | self.left)[writer] for writer in step["for"].split()]
                self.writes[name] = self.groups[name].write_signal(writers)
            case "fail":
                self.groups[name].record_failure(HengeError({"code": "timeout"}))
                self.groups[name].finish("abandoned")
            case end:
                self.groups[name].finish(OUTCOMES[end])

    def receive_turns(self) -> dict[str, list[str]]:
        turns: dict[str, list[str]] = {"leads": [], "follows": [], "fails": []}
        for name, place in sorted(self.places.items()):
            if isinstance(place.turn, Group):
                self.groups[name] = place.turn
                turns["leads"].append(name)
            elif place.turn:
                turns["fails" if isinstance(place.turn, HengeError) else "follows"].append(name)
            place.turn = None

        turns["stops"] = [name for name, cancelled in self.writes.items() if cancelled.is_set()]
        for name in turns["stops"]:
            del self.writes[name]
        return turns


class QueueTest(unittest.TestCase):
    def replay(self, steps: list[dict[str, Any]]) -> None:
        replay = Replay()
        self.enterContext(mock.patch("henge._update_queue.monotonic", lambda: replay.now))
        for index, step in enumerate(steps):
            for name in step.get("who", "").split(" "):
                replay.apply(step, name)
            turns = replay.receive_turns()
            self.assertEqual(turns, {kind: step.get(kind, "").split() for kind in turns}, f"step {index}")

        for place in replay.places.values():
            place.leave(has_given_up=False)
        self.assertEqual(replay.queues._queues, {})

    def test_traces(self) -> None:
        traces = [trace for trace in TRACES if not any("timeout_ms" in step for step in trace["steps"])]
        self.assertTrue(traces)
        for trace in traces:
            with self.subTest(trace["name"]):
                self.replay(trace["steps"])


unittest.main()
