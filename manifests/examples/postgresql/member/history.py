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

    def summarize(self) -> dict[str, int]:
        return {
            "seconds": len(self.seconds),
            "failedSeconds": sum(second.fault is not None for second in self.seconds),
            "failedLinkSeconds": sum(second.failing_links for second in self.seconds),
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
        failed_seconds = self.summarize()["failedSeconds"]
        return failed_seconds > 0 and failed_seconds >= other["failedSeconds"] * MIN_ADVANTAGE

    def is_worse_connected_than(self, other: dict) -> bool:
        """True if one link is broken. This member can commit, but clients at the link's other end cannot reach it."""
        if self.latest().fault or not self.latest().failing_links:
            return False
        # The other member may have started less than a minute ago.
        own = History(self.seconds[-other["seconds"] :]).summarize()
        excess_seconds = own["failedLinkSeconds"] - other["failedLinkSeconds"]
        return own["failedSeconds"] < HANDOVER_SECONDS and excess_seconds >= SWITCHOVER_SECONDS
