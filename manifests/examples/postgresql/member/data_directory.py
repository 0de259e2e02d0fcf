"""Keeps PostgreSQL from starting on a data directory that a crash left half written."""
import os
import shutil
import subprocess
from pathlib import Path

PGDATA = Path(os.environ["PGDATA"])
# While this file exists, the next start of the container discards the data directory.
UNUSABLE = PGDATA.with_name("unusable")


def exists() -> bool:
    return PGDATA.is_dir() and any(PGDATA.iterdir())


def set_usable(is_usable: bool) -> None:
    if is_usable:
        UNUSABLE.unlink(missing_ok=True)
    else:
        UNUSABLE.touch()
    directory = os.open(UNUSABLE.parent, os.O_RDONLY)
    try:
        os.fsync(directory)
    finally:
        os.close(directory)


def clean_up() -> None:
    """Runs when the container starts, so no process holds the lock files."""
    if UNUSABLE.exists() and PGDATA.exists():
        print(f"discarding {PGDATA}, which is incomplete or cannot follow the primary", flush=True)
        shutil.rmtree(PGDATA)
    for lock in (PGDATA / "postmaster.pid", Path("/run/postgresql/.s.PGSQL.5432.lock")):
        lock.unlink(missing_ok=True)
    if PGDATA.exists():
        # PostgreSQL rejects the group write permission that fsGroup adds.
        PGDATA.chmod(0o700)


def initialize() -> None:
    set_usable(False)
    subprocess.run(["initdb", "--data-checksums", "--auth=peer", "--no-instructions"], check=True)
    # Patroni logs in with this role to read the timeline before it promotes the member.
    subprocess.run(["postgres", "--single"], input=b"CREATE ROLE replicator LOGIN REPLICATION\n", check=True)
    set_usable(True)
