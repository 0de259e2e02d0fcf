"""Keeps this image away from the data of another major version of PostgreSQL, which it could only destroy."""
import os
import re
import subprocess
from contextlib import closing

import psycopg2
from psycopg2.extras import PhysicalReplicationConnection

from data_directory import PGDATA

TIMEOUT_SECONDS = 3


def read_image_version() -> int:
    output = subprocess.run(["postgres", "--version"], check=True, capture_output=True, text=True).stdout
    return int(re.search(r"\d+", output)[0])


def require_image_version(subject: str, version: int) -> None:
    """Stops the container. `flotilla status` shows the last three lines of its log."""
    image_version = read_image_version()
    if version == image_version:
        return
    print(f"error: {subject} has PostgreSQL {version}, but this image has {image_version}; the data is unchanged")
    print(f"return to the image with PostgreSQL {version}")
    print("for the steps, and to upgrade, see docs/guides/upgrading-postgresql.md", flush=True)
    # sys.exit() would end only one of Patroni's threads.
    os._exit(1)


def check_data() -> None:
    file = PGDATA / "PG_VERSION"
    # An interrupted copy can lack the file, or its contents.
    version = re.match(rb"\d+", file.read_bytes()) if file.exists() else None
    if version:
        require_image_version("the data directory", int(version[0]))


def check_primary(host: str, password: str) -> bool:
    """pg_basebackup also copies an older server. Returns False if the primary is unreachable."""
    login = {"user": "replicator", "password": password, "connection_factory": PhysicalReplicationConnection}
    try:
        with closing(psycopg2.connect(host=host, connect_timeout=TIMEOUT_SECONDS, **login)) as connection:
            version = connection.server_version // 10_000
    except psycopg2.OperationalError as error:
        print(f"cannot copy the primary's data yet: {str(error).strip()}", flush=True)
        return False
    require_image_version("the primary", version)
    return True
