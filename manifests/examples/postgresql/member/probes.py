"""Checks continuously whether this member can write, and which other members it can replicate with."""
import json
import os
import tempfile
import time
from contextlib import suppress
from http.client import HTTPException
from threading import Thread
from urllib.request import urlopen

import psycopg2

import data_directory

PORT = 8009
INTERVAL_SECONDS = 2
TIMEOUT_SECONDS = 2
# A probe counts as failing when its last success is older than this.
MAX_AGE_SECONDS = INTERVAL_SECONDS + TIMEOUT_SECONDS
# Fills several packets, as replication does, so that a path that drops large packets fails the probe.
PADDING = " " * 4096

# The smallest transaction that PostgreSQL must flush. It changes no table.
COMMIT = "SELECT pg_logical_emit_message(true, 'probe', '')"
CONFIRMED_POSITION = "SELECT max(flush_lsn) - '0/0' FROM pg_stat_replication WHERE sync_state = 'sync'"


class Probe:
    """Runs in a thread of its own, because a check can block for as long as the fault lasts."""

    def __init__(self) -> None:
        self.succeeded_at = time.monotonic()
        self.is_stopped = False
        Thread(target=self.run, daemon=True).start()

    def check(self) -> bool:
        raise NotImplementedError

    def run(self) -> None:
        while not self.is_stopped:
            started_at = time.monotonic()
            with suppress(OSError, HTTPException, ValueError, psycopg2.Error):
                if self.check():
                    self.succeeded_at = time.monotonic()
            time.sleep(max(0, started_at + INTERVAL_SECONDS - time.monotonic()))

    def age(self) -> float:
        return time.monotonic() - self.succeeded_at

    def is_passing(self) -> bool:
        return self.age() < MAX_AGE_SECONDS


class WriteProbe(Probe):
    """A primary commits a transaction. A standby, which cannot, answers a query and flushes a file beside its data."""

    def __init__(self) -> None:
        self.connection = None
        self.file = None
        # The role at the last time that PostgreSQL answered.
        self.is_primary = False
        # The end of the WAL that a synchronous standby has confirmed to this member.
        self.confirmed_position: int | None = None
        super().__init__()

    def check(self) -> bool:
        self.is_primary = self.query("SELECT NOT pg_is_in_recovery()")
        if self.is_primary:
            self.query(COMMIT)
            self.confirmed_position = self.query(CONFIRMED_POSITION) or self.confirmed_position
        else:
            self.confirmed_position = None
            self.flush_file()
        return True

    def query(self, statement: str):
        if self.connection is None or self.connection.closed:
            # Whether a standby would confirm the commit is for the link probes to decide.
            options = "-c synchronous_commit=local -c default_transaction_read_only=off"
            self.connection = psycopg2.connect(user="postgres", application_name="probe", options=options)
            self.connection.autocommit = True
        with self.connection.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchone()[0]

    def flush_file(self) -> None:
        self.file = self.file or tempfile.TemporaryFile(dir=data_directory.PGDATA.parent)
        os.pwrite(self.file.fileno(), b"\n", 0)
        os.fdatasync(self.file.fileno())


class LinkProbe(Probe):
    """Passes if large packets travel to another member and back, and that member can write."""

    def __init__(self, name: str, address: str) -> None:
        self.name = name
        self.address = address
        self.report: dict = {}
        self.reported_at = 0.0
        super().__init__()

    def check(self) -> bool:
        # The small request comes first, so that the report also arrives over a path that drops large packets.
        self.report, self.reported_at = self.request(""), time.monotonic()
        return self.request(PADDING)["canWrite"]

    def read(self, field: str) -> dict | None:
        """Returns a field of the other member's report, unless that is outdated."""
        return self.report.get(field) if time.monotonic() - self.reported_at < MAX_AGE_SECONDS else None

    def request(self, padding: str) -> dict:
        with urlopen(f"http://{self.address}:{PORT}/", padding.encode(), timeout=TIMEOUT_SECONDS) as response:
            report = json.load(response)
        if report["name"] != self.name:
            raise ValueError("the address belongs to another member now")
        return report
