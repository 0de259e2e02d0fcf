"""The preStop hook. Prepares a primary for the switchover that Patroni performs when the container stops."""
import json
import time
from contextlib import closing, suppress
from urllib.request import urlopen

import psycopg2

SUCCESSOR_TIMEOUT_SECONDS = 10
CHECKPOINT_TIMEOUT_SECONDS = 30


def is_choosing_successor() -> bool:
    """Patroni promotes only the synchronous standby, and records a new one a few seconds after it has connected."""
    with urlopen("http://127.0.0.1:8008/cluster", timeout=3) as response:
        members = json.load(response)["members"]
    streaming = [member for member in members if member["state"] == "streaming"]
    return bool(streaming) and not any(member["role"] == "sync_standby" for member in streaming)


def main() -> None:
    options = f"-c statement_timeout={CHECKPOINT_TIMEOUT_SECONDS}s"
    with closing(psycopg2.connect(user="postgres", connect_timeout=3, options=options)) as connection:
        connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute("SELECT pg_is_in_recovery()")
        if cursor.fetchone()[0]:
            return
        # The checkpoint of the shutdown, during which no client is served, then has little left to write.
        cursor.execute("CHECKPOINT")
    deadline = time.monotonic() + SUCCESSOR_TIMEOUT_SECONDS
    while is_choosing_successor() and time.monotonic() < deadline:
        time.sleep(0.5)


if __name__ == "__main__":
    with suppress(OSError, psycopg2.Error):
        main()
