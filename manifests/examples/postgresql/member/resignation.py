"""Stops a primary as a power cut would, because a clean shutdown needs its disk and its standbys."""
import os
import signal
import time
from contextlib import suppress
from pathlib import Path
from threading import Event, Thread

import shared_state

# Longer than the lock lasts, so that a primary without the API does not return before its successor has taken over.
MAX_WAIT_SECONDS = 30
POLL_SECONDS = 0.2


def release_lock(holder: str, position: int | None) -> str | None:
    """Spares the successor the wait for the lock's expiry. Returns its new holder, if there is one.

    `position` is the end of the confirmed WAL. The recorded one may be far beyond it, and disqualify the successor.
    """
    lock = shared_state.request("GET", f"configmaps/{shared_state.NAME}-leader")
    leader = shared_state.annotations_of(lock).get("leader")
    if leader != holder:
        return leader
    changes = {"leader": None, "optime": str(position)} if position else {"leader": None}
    shared_state.annotate_if_unchanged(lock, changes)
    return None


def announce(message: str) -> None:
    print(message, flush=True)
    with suppress(OSError):
        Path("/dev/termination-log").write_text(message)


def await_successor(name: str, position: int | None) -> None:
    while not release_lock(name, position):
        time.sleep(POLL_SECONDS)


def kill_other_processes() -> None:
    with suppress(ProcessLookupError):
        os.kill(-1, signal.SIGKILL)


def fence(ha) -> None:
    """Keeps Patroni from starting another cycle, in which it would renew the lock and restart PostgreSQL."""
    ha.run_cycle = Event().wait
    kill_other_processes()


def exit_after_succession(name: str, position: int | None, message: str) -> None:
    """A member that restarted earlier would take part in the election, and could win it."""
    # Both can block for as long as the fault lasts.
    Thread(target=announce, args=[message], daemon=True).start()
    succession = Thread(target=await_successor, args=[name, position], daemon=True)
    succession.start()
    deadline = time.monotonic() + MAX_WAIT_SECONDS
    while succession.is_alive() and time.monotonic() < deadline:
        time.sleep(POLL_SECONDS)
        # Patroni's last cycle may still have started PostgreSQL.
        kill_other_processes()
    os._exit(1)
