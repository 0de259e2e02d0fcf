"""How well a member could have served as the primary in the last minute, and how that compares with another. Pure."""
from itertools import pairwise, takewhile
from typing import NamedTuple

LENGTH_SECONDS = 60
# These count from the time that a probe is overdue, which is up to 4 s after the fault.
HANDOVER_SECONDS = 10
SWITCHOVER_SECONDS = 15
# The primary must have failed for this many times as long as its successor.
MIN_ADVANTAGE = 3

CANNOT_WRITE = "cannot commit on its own disk"
CANNOT_REPLICATE = "cannot reach a working standby"


class Second(NamedTuple):
    fault: str | None
    failing_links: int


class History:
    def __init__(self, seconds: tuple[Second, ...] = ()) -> None:
        # Replaced instead of changed, because Patroni's thread reads it too.
        self.seconds = seconds

    def add(self, second: Second) -> None:
        self.seconds = (*self.seconds, second)[-LENGTH_SECONDS:]

    def latest(self) -> Second:
        return self.seconds[-1]

    def encode(self) -> dict[str, str]:
        """One digit for each second, so that an offer fits into a small packet."""
        return {
            "failed": "".join("1" if second.fault else "0" for second in self.seconds),
            "failingLinks": "".join(str(min(second.failing_links, 9)) for second in self.seconds),
        }

    def find_lasting_fault(self) -> str | None:
        """Slow commits are no fault, and neither is a single interruption that has ended. A link that flaps is one."""
        faults = [second.fault for second in self.seconds]
        stalled_seconds = len(list(takewhile(lambda fault: fault == CANNOT_WRITE, reversed(faults))))
        if stalled_seconds >= HANDOVER_SECONDS:
            return CANNOT_WRITE
        interruptions = sum(before != after == CANNOT_REPLICATE for before, after in pairwise([None, *faults]))
        is_unresolved = self.latest().fault == CANNOT_REPLICATE or interruptions > 1
        return CANNOT_REPLICATE if is_unresolved and faults.count(CANNOT_REPLICATE) >= HANDOVER_SECONDS else None

    def has_failed_far_more_than(self, other: dict) -> bool:
        """Compares the time since this member's first failure. What the other suffered before says nothing about it."""
        own = self.encode()["failed"].lstrip("0")
        return bool(own) and add_up(own) >= add_up(other["failed"][-len(own) :]) * MIN_ADVANTAGE

    def is_worse_connected_than(self, other: dict) -> bool:
        """True if one link is broken. This member can commit, but clients at the link's other end cannot reach it."""
        own = self.encode()
        if self.latest().fault or add_up(own["failed"]) >= HANDOVER_SECONDS:
            return False
        # A member that flaps recovers its links at different times, so only an uninterrupted difference counts.
        latest = zip(reversed(own["failingLinks"]), reversed(other["failingLinks"]))
        worse_seconds = len(list(takewhile(lambda counts: counts[0] > counts[1], latest)))
        return worse_seconds >= SWITCHOVER_SECONDS


def add_up(digits: str) -> int:
    return sum(map(int, digits))
