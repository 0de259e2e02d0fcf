"""Replaces a primary that holds the lock but cannot commit, and a synchronous standby that delays commits.

The synchronous standby offers its history to the primary, which steps down if its own is far worse.
"""
import logging
import time
from threading import Thread
from urllib.parse import urlsplit

import resignation
from history import CANNOT_REPLICATE, CANNOT_WRITE, History, Second
from probes import LinkProbe, WriteProbe

# Counts from the time that the standby's probe is overdue.
STANDBY_REPLACEMENT_SECONDS = 3
# Patroni needs up to two of its cycles to carry an offer through the API.
OFFER_VALID_SECONDS = 7
OFFER_TAG = "offer"

log = logging.getLogger(__name__)


class Handover:
    """Durations are counted in rounds of one second, so that the time for which the pod was frozen does not count."""

    def __init__(self, name: str, writes: WriteProbe) -> None:
        self.name = name
        self.writes = writes
        # Patroni's state machine, once it runs.
        self.ha = None
        self.links: dict[str, LinkProbe] = {}
        self.failing_links: set[str] = set()
        # For how many consecutive seconds each link has been failing while another standby worked.
        self.lone_failures: dict[str, int] = {}
        self.history = History()
        self.primary: str | None = None
        self.round = 0
        self.own_offer: dict | None = None
        self.own_resignation: dict | None = None
        self.release: Thread | None = None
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
        return {
            "name": self.name,
            "canWrite": self.writes.is_passing(),
            "offer": self.own_offer,
            "resignation": self.own_resignation,
        }

    def check(self, cluster) -> None:
        self.follow_members(cluster.members)
        if cluster.sync.leader != self.primary:
            self.primary = cluster.sync.leader
            self.history = History()
        self.count_failures()
        self.history.add(Second(self.find_fault(), len(self.failing_links)))
        if cluster.sync.matches(self.name):
            self.accept_resignation()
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

    def count_failures(self) -> None:
        self.failing_links = {name for name, link in self.links.items() if not link.is_passing()}
        alone = self.failing_links if self.has_working_standby() else set()
        self.lone_failures = {name: self.lone_failures.get(name, 0) + 1 for name in alone}

    def find_fault(self) -> str | None:
        if not self.writes.is_passing():
            return CANNOT_WRITE
        return None if self.has_working_standby() else CANNOT_REPLICATE

    def has_working_standby(self) -> bool:
        return bool(self.links.keys() - self.failing_links - {self.primary})

    def publish_offer(self, is_successor: bool) -> None:
        can_lead = is_successor and self.history.latest().fault is None
        offer = {"from": self.name, "round": self.round, **self.history.encode()}
        self.own_offer = offer if can_lead else None
        # Patroni publishes its tags in the API. That costs a write in each cycle, and is needed only without a link.
        if can_lead and self.primary in self.failing_links:
            self.ha.patroni.tags[OFFER_TAG] = offer
        else:
            self.ha.patroni.tags.pop(OFFER_TAG, None)

    def receive_offer(self, successors: list) -> None:
        """An offer is current while new ones keep arriving, which needs no common clock."""
        if self.latest_offer and self.latest_offer["from"] not in [member.name for member in successors]:
            self.latest_offer = None
        for member in successors:
            link = self.links.get(member.name)
            for path, offer in {"api": member.tags.get(OFFER_TAG), "link": link and link.read("offer")}.items():
                if offer and offer != self.seen_offers.get(path):
                    self.latest_offer, self.latest_offer_round = offer, self.round
                self.seen_offers[path] = offer

    def find_current_offer(self) -> dict | None:
        return self.latest_offer if self.round - self.latest_offer_round <= OFFER_VALID_SECONDS else None

    def has_better_successor(self) -> bool:
        offer = self.find_current_offer()
        return offer is not None and self.history.has_failed_far_more_than(offer)

    def is_awaiting_handover(self) -> bool:
        return self.find_fault() is not None and self.has_better_successor()

    def list_failing_standbys(self) -> set[str]:
        return {name for name, seconds in self.lone_failures.items() if seconds >= STANDBY_REPLACEMENT_SECONDS}

    def hand_over(self, successor: str, fault: str) -> None:
        resignation.fence(self.ha)
        position = self.writes.confirmed_position and int(self.writes.confirmed_position)
        self.own_resignation = {"position": position}
        message = f"handed over to {successor}, because this primary {fault}"
        resignation.exit_after_succession(self.name, position, message)

    def accept_resignation(self) -> None:
        """Frees the lock for a primary that has stopped, and may be unable to reach the API."""
        link = self.links.get(self.primary)
        notice = link and link.read("resignation")
        if not notice or (self.release and self.release.is_alive()):
            return
        # Otherwise Patroni would wait for a primary that it has recently heard from.
        self.ha._failsafe.set_is_active(0)
        self.release = Thread(target=resignation.release_lock, args=[self.primary, notice["position"]], daemon=True)
        self.release.start()
