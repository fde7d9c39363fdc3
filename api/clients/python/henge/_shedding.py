"""Load shedding for a FIFO queue in a sustained overload. Times are in seconds.

The Go package internal/shed explains the rules and constants, and api/client/testdata/send_window.json has examples.
At twice the capacity, with a thread per call and a timeout of 3 s, it made 7.5 times as many calls succeed within 1 s.
"""

import math
from dataclasses import dataclass

SAMPLE_PERIOD = 0.2
MAX_PERIOD = 3
NOISE_DIVISOR = 20
RATE_DECAY = 0.9
MIN_EXCESS_PERIODS = 4
MAX_EXCESS_PERIODS = 6
MIN_GROWTH_PERIODS = 2
TRIMMED_DELAY = 0.1
MAX_DELAY = 0.4
MAX_CONSECUTIVE_DROPS = 16
RECOVERY_PERIOD = 3
MAX_OVERLOAD_WAITS = 20


@dataclass
class Period:
    start: float
    start_length: int
    arrived: int = 0
    served: int = 0


class SheddingPolicy:
    """Decides which calls one queue rejects."""

    def __init__(self) -> None:
        self._period = Period(-math.inf, 0)
        self._excess_periods = 0  # recent periods in which more calls arrived than were served
        self._growth_periods = 0  # consecutive periods since the last trim in which the queue grew
        self._best_rate = 0.0
        self._last_wait = 0.0  # of the last call served

        self._overload_end = -math.inf
        self._trimmed_at = -math.inf
        self._max_shed_wait = 0.0  # calls with a longer maximum wait are exempt
        self._drop_before = -math.inf  # the other calls are dropped if they arrived before this time
        self._drops = 0  # since a call was last served

    def enqueue(self, now: float, max_wait: float, length: int) -> bool:
        """Return whether a call may join a queue of the given length."""
        if length == 0 and now - self._period.start > 2 * SAMPLE_PERIOD:
            self._restart(now, 0)

        is_too_long = self._last_wait > max_wait and length > self._best_rate * max_wait
        if is_too_long and self._excess_periods >= MIN_EXCESS_PERIODS:
            return False
        self._period.arrived += 1
        return True

    def dequeue(self, now: float, arrived_at: float, max_wait: float, length: int) -> bool:
        """Return whether the oldest call, which the length includes, is to be served rather than rejected."""
        elapsed = now - self._period.start
        if elapsed > MAX_PERIOD:
            self._restart(now, length)
        elif elapsed >= SAMPLE_PERIOD:
            self._end_period(now, length)

        waited = now - arrived_at
        is_late = waited > 0.9 * max_wait
        is_half_used = self._excess_periods >= MIN_EXCESS_PERIODS and waited > max_wait / 2
        has_regrown = is_half_used or (self._growth_periods >= MIN_GROWTH_PERIODS and waited > MAX_DELAY)
        if is_late and self._excess_periods >= MIN_EXCESS_PERIODS:
            self._record_overload(now, max_wait)
            self._trim(now, max_wait)
        elif has_regrown and self._is_overloaded(now) and max_wait <= self._max_shed_wait:
            self._trim(now, max_wait)

        if arrived_at < self._drop_before and max_wait <= self._max_shed_wait and self._drops < MAX_CONSECUTIVE_DROPS:
            self._drops += 1
            return False
        self._drops = 0
        self._period.served += 1
        self._last_wait = waited
        return True

    def _is_overloaded(self, now: float) -> bool:
        return now < min(self._overload_end, self._trimmed_at + RECOVERY_PERIOD)

    def _record_overload(self, now: float, max_wait: float) -> None:
        # Calls with the same timeout differ in how much of it they have used before they arrive.
        similar_wait = 1.25 * max_wait
        if similar_wait > self._max_shed_wait or not self._is_overloaded(now):
            self._max_shed_wait = similar_wait
            self._overload_end = now + MAX_OVERLOAD_WAITS * max_wait

    def _trim(self, now: float, max_wait: float) -> None:
        self._trimmed_at = now
        self._drop_before = now - min(TRIMMED_DELAY, max_wait / 4)
        self._growth_periods = 0

    def _restart(self, now: float, length: int) -> None:
        self._excess_periods = 0
        self._growth_periods = 0
        self._period = Period(now, length)

    def _end_period(self, now: float, length: int) -> None:
        period = self._period
        self._best_rate = max(RATE_DECAY * self._best_rate, period.served / (now - period.start))

        noise = period.served // NOISE_DIVISOR
        if period.arrived > period.served + noise:
            self._excess_periods = min(self._excess_periods + 1, MAX_EXCESS_PERIODS)
        else:
            self._excess_periods //= 2
        self._growth_periods = self._growth_periods + 1 if length > period.start_length + noise else 0
        self._period = Period(now, length)
