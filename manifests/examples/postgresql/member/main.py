"""Prepares one member of the database, and runs Patroni and the health monitor."""
import os
from pathlib import Path

import yaml

import data_directory
import shared_state
import versions
import workarounds
from handover import Handover
from monitor import Monitor
from probes import WriteProbe
from successor import attach_handover

CONFIG = Path("/config")


def prepare_data() -> None:
    data_directory.clean_up()
    # Patroni has no `bootstrap` section, with which any empty member could create a database and become the primary.
    is_first_member = os.environ["PATRONI_NAME"].endswith("-0")
    if is_first_member and not data_directory.exists() and not shared_state.is_initialized():
        data_directory.initialize()
    if data_directory.exists():
        shared_state.mark_initialized()


def add_passwords(config: dict, passwords: dict[str, str]) -> None:
    config["restapi"]["authentication"] = {"username": "patroni", "password": passwords["patroni"]}
    config["postgresql"]["authentication"] = {
        "superuser": {"username": "postgres", "password": passwords["postgres"]},
        "replication": {"username": "replicator", "password": passwords["replicator"]},
    }


def main() -> None:
    versions.check_data()
    passwords = shared_state.ensure_member_passwords()
    if data_directory.UNUSABLE.exists() or not data_directory.exists():
        versions.check_primary(shared_state.NAME, passwords["replicator"])
    application = shared_state.ensure_application_secret()
    shared_state.prepare_cluster(yaml.safe_load((CONFIG / "cluster.yaml").read_text()))
    prepare_data()

    config = yaml.safe_load((CONFIG / "member.yaml").read_text())
    add_passwords(config, passwords)
    # The directory is in memory.
    Path(os.environ["PATRONICTL_CONFIG_FILE"]).write_text(yaml.safe_dump(config))

    handover = Handover(os.environ["PATRONI_NAME"], WriteProbe())
    attach_handover(handover)
    handover.start()
    Monitor(passwords, application, handover).start()
    workarounds.run_patroni(os.environ["PATRONICTL_CONFIG_FILE"])


if __name__ == "__main__":
    main()
