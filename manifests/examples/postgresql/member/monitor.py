"""Answers the probes of Flotilla and of other members, and rebuilds a standby that cannot follow the primary."""
import json
import logging
import os
import time
from contextlib import closing, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from typing import NamedTuple
from urllib.error import HTTPError
from urllib.request import urlopen

import psutil
import psycopg2

import data_directory
from handover import Handover
from probes import PADDING, PORT
from roles import ensure_roles
from shared_state import NAME

INTERVAL_SECONDS = 2
# A check that takes this long means that PostgreSQL hangs.
CHECK_TIMEOUT_SECONDS = 20
MAX_LAG_SECONDS = 20
# A disconnected standby stays ready for this long with a primary, and without one.
RECONNECT_SECONDS = 10
FAILOVER_SECONDS = 60
# A standby is rebuilt after this long without progress if it accepts connections, and if it does not.
STUCK_SECONDS = 60
STUCK_STARTING_SECONDS = 180

STATE_QUERY = """
    SELECT NOT pg_is_in_recovery(), pg_last_wal_replay_lsn() - '0/0', (
        SELECT latest_end_lsn - '0/0' FROM pg_stat_wal_receiver
        WHERE status = 'streaming' AND last_msg_receipt_time > now() - %s * interval '1 second')"""
# A primary that is demoted while the API is down stays in the Service. Its clients would remain read-only forever.
DISCONNECT_STANDBY_CLIENTS = """
    SELECT pg_terminate_backend(pid) FROM pg_stat_activity
    WHERE pg_is_in_recovery() AND backend_type = 'client backend' AND client_addr IS NOT NULL"""

log = logging.getLogger(__name__)


class State(NamedTuple):
    is_primary: bool
    replayed: int | None
    # The end of the primary's WAL, or None if this member is not streaming it.
    primary_position: int | None


def list_recovery_titles() -> list[str]:
    """The title of the startup process names the WAL file that it is replaying."""
    titles = (" ".join(process.info["cmdline"] or []) for process in psutil.process_iter(["cmdline"]))
    return [title for title in titles if "startup recovering" in title]


def is_patroni_active() -> bool:
    """False after `patronictl pause`, and while Patroni cannot learn from the API which member to follow."""
    try:
        response = urlopen("http://127.0.0.1:8008/patroni", timeout=5)
    except HTTPError as error:
        response = error
    except OSError:
        return False
    with response:
        status = json.load(response)
    has_api = time.time() - status.get("dcs_last_seen", 0) < RECONNECT_SECONDS
    return has_api and not status.get("pause") and not status.get("cluster_unlocked")


class Monitor:
    """Most durations are sums of intervals, so that the time for which a backup freezes the pod does not count."""

    def __init__(self, passwords: dict[str, str], application: dict[str, str], handover: Handover) -> None:
        self.passwords = passwords
        self.application = application
        self.handover = handover
        self.connection = None
        self.has_roles = False
        self.problem: str | None = "PostgreSQL is starting"
        self.checked_at = time.monotonic()
        self.streamed_at = self.checked_at
        self.replay_target: int | None = None
        self.lag_seconds = 0
        self.progress: object = None
        self.stuck_seconds = 0

    def start(self) -> None:
        server = ThreadingHTTPServer(("", PORT), ProbeHandler)
        server.monitor = self
        Thread(target=server.serve_forever, args=[None], daemon=True).start()
        Thread(target=self.run, daemon=True).start()

    def run(self) -> None:
        while True:
            time.sleep(INTERVAL_SECONDS)
            try:
                problem = self.check()
            except Exception:
                log.exception("the health check failed")
                problem = "the health check failed"
            if problem != self.problem:
                log.warning("readiness: %s", problem or "ready")
            self.problem = problem
            self.checked_at = time.monotonic()

    def check(self) -> str | None:
        """Returns the reason why the member is not ready, if there is one."""
        state = self.read_state()
        if state and not state.is_primary:
            self.disconnect_clients()
        if state is None or (not state.is_primary and state.primary_position is None):
            return self.check_disconnected(state)
        if not state.is_primary:
            return self.check_replay(state)
        self.stuck_seconds = 0
        if not self.has_roles:
            ensure_roles(self.connection.cursor(), self.passwords, self.application)
            self.has_roles = True
        return "the primary cannot commit" if self.handover.writes.age() > CHECK_TIMEOUT_SECONDS else None

    def read_state(self) -> State | None:
        try:
            if self.connection is None or self.connection.closed:
                self.connection = psycopg2.connect(user="postgres", application_name="monitor", connect_timeout=5)
                self.connection.autocommit = True
            with self.connection.cursor() as cursor:
                cursor.execute(STATE_QUERY, [MAX_LAG_SECONDS])
                return State(*cursor.fetchone())
        except psycopg2.Error:
            return None

    def disconnect_clients(self) -> None:
        with suppress(psycopg2.OperationalError), self.connection.cursor() as cursor:
            cursor.execute(DISCONNECT_STANDBY_CLIENTS)

    def check_replay(self, state: State) -> str | None:
        """Measures how long the standby takes to replay up to an earlier position of the primary."""
        if self.replay_target is None:
            # One check proves nothing: a standby whose WAL is gone also streams for a moment at each attempt.
            self.replay_target, self.lag_seconds = state.primary_position, 0
            return self.problem
        self.streamed_at = time.monotonic()
        self.stuck_seconds = 0
        self.lag_seconds += INTERVAL_SECONDS
        is_late = self.lag_seconds > MAX_LAG_SECONDS
        has_reached_target = state.replayed >= self.replay_target
        if has_reached_target:
            self.replay_target, self.lag_seconds = state.primary_position, 0
        if is_late:
            return f"the standby is more than {MAX_LAG_SECONDS} s behind the primary"
        return None if has_reached_target else self.problem

    def check_disconnected(self, state: State | None) -> str | None:
        self.replay_target = None
        if data_directory.UNUSABLE.exists() or not data_directory.exists():
            self.stuck_seconds = 0
            return "the member is waiting for a copy of the primary's data"

        has_primary = self.is_other_member_primary()
        progress = state.replayed if state else list_recovery_titles() or self.progress
        is_stuck = has_primary and progress == self.progress and is_patroni_active()
        self.progress = progress
        self.stuck_seconds = self.stuck_seconds + INTERVAL_SECONDS if is_stuck else 0
        if self.stuck_seconds > (STUCK_SECONDS if state else STUCK_STARTING_SECONDS):
            self.rebuild()

        if state is None:
            return "PostgreSQL does not accept connections"
        is_failing_over = time.monotonic() - self.streamed_at < FAILOVER_SECONDS
        if is_failing_over and self.stuck_seconds <= RECONNECT_SECONDS:
            return self.problem
        return "the standby is not replicating" if has_primary else "no primary is reachable"

    def is_other_member_primary(self) -> bool:
        """Logs in as a base backup would, so that data is discarded only if it can be replaced."""
        login = {"user": "replicator", "password": self.passwords["replicator"], "replication": "database"}
        timeouts = {"connect_timeout": 3, "tcp_user_timeout": 3000, "keepalives_idle": 2, "keepalives_interval": 1}
        try:
            with closing(psycopg2.connect(host=NAME, dbname="postgres", **login, **timeouts)) as connection:
                cursor = connection.cursor()
                cursor.execute("SELECT NOT pg_is_in_recovery() AND inet_server_addr() <> %s", [os.environ["POD_IP"]])
                return cursor.fetchone()[0]
        except psycopg2.Error:
            return False

    def rebuild(self) -> None:
        print(f"no replication for {self.stuck_seconds} s; restarting to copy the primary's data", flush=True)
        data_directory.set_usable(False)
        # Exiting kills every process of the container at once, so this member cannot be promoted in between.
        os._exit(1)


class ProbeHandler(BaseHTTPRequestHandler):
    timeout = 5

    def log_message(self, *_) -> None:
        """A broken link would log a timeout for each probe."""

    def do_GET(self) -> None:
        monitor = self.server.monitor
        is_current = time.monotonic() - monitor.checked_at < CHECK_TIMEOUT_SECONDS
        problem = monitor.problem if is_current else "PostgreSQL does not respond"
        self.send_response_only(503 if problem else 200)
        self.end_headers()
        self.wfile.write((problem or "ready").encode())

    def do_POST(self) -> None:
        """Answers another member's link probe with as much padding as it has sent."""
        padding = self.rfile.read(min(int(self.headers.get("Content-Length", 0)), len(PADDING)))
        report = json.dumps(self.server.monitor.handover.report())
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write((report + PADDING[: len(padding)]).encode())
