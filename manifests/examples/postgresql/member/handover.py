"""Replaces a primary that holds the lock but cannot commit, and a synchronous standby that delays commits.

The synchronous standby offers its history to the primary, which steps down if its own is far worse.
"""
import logging
import os
import signal
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from threading import Thread
from urllib.parse import urlsplit

from history import CANNOT_REPLICATE, CANNOT_WRITE, History, Second
from probes import LinkProbe, WriteProbe

# Counts from the time that the standby's probe is overdue.
STANDBY_REPLACEMENT_SECONDS = 3
# Patroni needs up to two of its cycles to carry an offer through the API.
OFFER_VALID_SECONDS = 7
RELEASE_TIMEOUT_SECONDS = 3
MESSAGE_TIMEOUT_SECONDS = 0.5
OFFER_TAG = "offer"

log = logging.getLogger(__name__)


def run_at_most(seconds: float, task: Callable[[], None]) -> None:
    thread = Thread(target=task, daemon=True)
    thread.start()
    thread.join(seconds)


class Handover:
    """Durations are counted in rounds of one second, so that the time for which the pod was frozen does not count."""

    def __init__(self, name: str, writes: WriteProbe) -> None:
        self.name = name
        self.writes = writes
        # Patroni's state machine, once it runs.
        self.ha = None
        self.links: dict[str, LinkProbe] = {}
        # For how many consecutive seconds each link has been failing.
        self.link_failures: dict[str, int] = {}
        self.history = History()
        self.primary: str | None = None
        self.round = 0
        self.own_offer: dict | None = None
        # The last offer on each path, and the last one that differed from its predecessor.
        self.seen_offers: dict[str, dict | None] = {}
        self.latest_offer: dict | None = None
        self.latest_offer_round = 0

    def start(self) -> None:
        Thread(target=self.run, daemon=True).start()

    def run(self) -> None:
        while True:
            time.sleep(1)
            self.round += 1
            try:
                if self.ha and self.ha.cluster:
                    self.check(self.ha.cluster)
            except Exception:
                log.exception("the handover check failed")

    def report(self) -> dict:
        return {"name": self.name, "canWrite": self.writes.is_passing(), "offer": self.own_offer}

    def check(self, cluster) -> None:
        self.follow_members(cluster.members)
        if cluster.sync.leader != self.primary:
            self.primary = cluster.sync.leader
            self.history = History()
        failing_links = sum(failures > 0 for failures in self.link_failures.values())
        self.history.add(Second(self.find_fault(), failing_links))
        self.publish_offer(is_successor=cluster.sync.matches(self.name))
        self.receive_offer([member for member in cluster.members if cluster.sync.matches(member.name)])

        # A primary that has restarted without the lock must be left to recover, in case its successor cannot take over.
        is_leading = self.primary == self.name and (self.writes.is_primary or self.ha.has_lock(info=False))
        if not is_leading or self.ha.is_paused():
            return
        fault = self.history.find_lasting_fault()
        offer = self.find_current_offer()
        if fault and self.has_better_successor():
            self.hand_over(offer["from"], fault)
        elif offer and self.history.is_worse_connected_than(offer) and not cluster.failover:
            log.warning("switching over to %s, which reaches more members", offer["from"])
            self.history = History()
            self.ha.dcs.manual_failover(self.name, offer["from"])

    def follow_members(self, members: list) -> None:
        others = [member for member in members if member.name != self.name and member.api_url]
        addresses = {member.name: urlsplit(member.api_url).hostname for member in others}
        for name, link in list(self.links.items()):
            if addresses.get(name) != link.address:
                self.links.pop(name).is_stopped = True
        for name in addresses.keys() - self.links.keys():
            self.links[name] = LinkProbe(name, addresses[name])
        self.link_failures = {
            name: 0 if link.is_passing() else self.link_failures.get(name, 0) + 1 for name, link in self.links.items()
        }

    def find_fault(self) -> str | None:
        if not self.writes.is_passing():
            return CANNOT_WRITE
        return None if self.has_working_standby() else CANNOT_REPLICATE

    def has_working_standby(self) -> bool:
        return any(failures == 0 for name, failures in self.link_failures.items() if name != self.primary)

    def publish_offer(self, is_successor: bool) -> None:
        can_lead = is_successor and self.history.latest().fault is None
        offer = {"from": self.name, "round": self.round, **self.history.encode()}
        self.own_offer = offer if can_lead else None
        # Patroni publishes its tags in the API. That costs a write in each cycle, and is needed only without a link.
        if can_lead and self.link_failures.get(self.primary):
            self.ha.patroni.tags[OFFER_TAG] = offer
        else:
            self.ha.patroni.tags.pop(OFFER_TAG, None)

    def receive_offer(self, successors: list) -> None:
        """An offer is current while new ones keep arriving, which needs no common clock."""
        if self.latest_offer and self.latest_offer["from"] not in [member.name for member in successors]:
            self.latest_offer = None
        for member in successors:
            link = self.links.get(member.name)
            for path, offer in {"api": member.tags.get(OFFER_TAG), "link": link and link.offer}.items():
                if offer and offer != self.seen_offers.get(path):
                    self.latest_offer, self.latest_offer_round = offer, self.round
                self.seen_offers[path] = offer

    def find_current_offer(self) -> dict | None:
        return self.latest_offer if self.round - self.latest_offer_round <= OFFER_VALID_SECONDS else None

    def has_better_successor(self) -> bool:
        offer = self.find_current_offer()
        return offer is not None and self.history.has_failed_far_more_than(offer)

    def is_awaiting_handover(self) -> bool:
        return not self.has_working_standby() and self.has_better_successor()

    def list_failing_standbys(self) -> set[str]:
        """Empty unless another standby can take their place."""
        if not self.has_working_standby():
            return set()
        return {name for name, failures in self.link_failures.items() if failures >= STANDBY_REPLACEMENT_SECONDS}

    def hand_over(self, successor: str, fault: str) -> None:
        """Stops as in a power cut, because a clean shutdown needs the disk and the standbys."""
        message = f"handed over to {successor}, because this primary {fault}"
        # PostgreSQL goes first; otherwise Patroni would take the free lock again.
        with suppress(ProcessLookupError):
            os.kill(-1, signal.SIGKILL)
        run_at_most(RELEASE_TIMEOUT_SECONDS, self.release_lock)
        run_at_most(MESSAGE_TIMEOUT_SECONDS, lambda: self.announce(message))
        os._exit(1)

    def release_lock(self) -> None:
        """Spares the successor the wait for its expiry. The position replaces one that may include unconfirmed WAL."""
        position = self.writes.confirmed_position
        while not self.ha.dcs.delete_leader(None, position and int(position)):
            time.sleep(0.2)

    def announce(self, message: str) -> None:
        print(message, flush=True)
        with suppress(OSError):
            Path("/dev/termination-log").write_text(message)
