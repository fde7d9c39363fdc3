"""Events that threads and asyncio tasks can both wait for."""

from collections.abc import Callable


class Signal:
    """An event that stays set. It has no lock, so that a handler of operating system signals can set it."""

    def __init__(self) -> None:
        self._is_set = False
        self._listeners: set[Callable[[], object]] = set()

    def is_set(self) -> bool:
        return self._is_set

    def set(self) -> None:
        self._is_set = True
        for listener in self._listeners.copy():
            listener()

    def subscribe(self, listener: Callable[[], object]) -> None:
        """Call the listener at least once, in any thread, as soon as the signal is set."""
        self._listeners.add(listener)
        if self._is_set:
            listener()

    def unsubscribe(self, listener: Callable[[], object]) -> None:
        self._listeners.discard(listener)
