"""Runs Patroni 4.0 with fixes for failures that would need an operator. Review them when you change its version."""
import os
import sys
import time
from datetime import timedelta
from functools import partialmethod

import data_directory
import versions

FIRST_ELECTION_SECONDS = 120


def holds_lock(store) -> bool:
    lock = store._kinds.get(store.leader_path)
    return lock is not None and (lock.metadata.annotations or {}).get("leader") == store._name


def tolerate_slow_start() -> None:
    """Patroni disowns a postmaster that took over 3 s to write its PID file, and then cannot start another."""
    from patroni.postgresql.postmaster import PostmasterProcess

    def is_postmaster(process: PostmasterProcess) -> bool:
        # A direct child is a crash recovery in single-user mode.
        return process.name() == "postgres" and process.ppid() != os.getpid()

    PostmasterProcess._is_postmaster_process = is_postmaster


def tolerate_slow_api() -> None:
    """A renewal that times out can conflict with its own retry. Patroni then demotes without trying failsafe mode."""
    from patroni.dcs.kubernetes import Kubernetes, KubernetesError

    update_leader = Kubernetes.update_leader

    def renew(store: Kubernetes, *args, **kwargs):
        result = update_leader(store, *args, **kwargs)
        if not result and holds_lock(store):
            raise KubernetesError("could not renew the leader lock")
        return result

    Kubernetes.update_leader = renew


def reread_token() -> None:
    """Patroni keeps its token for a minute. If a CA rotation revokes it, the leader lock expires sooner."""
    from patroni.dcs.kubernetes import K8sConfig

    load = K8sConfig.load_incluster_config
    K8sConfig.load_incluster_config = partialmethod(load, token_refresh_interval=timedelta(seconds=1))


def unlabel_former_primary() -> None:
    """A primary on a lost machine cannot remove its own label, and would stay in the Service."""
    from patroni.dcs.kubernetes import Kubernetes, catch_kubernetes_errors, k8s_client

    touch_member = Kubernetes.touch_member

    @catch_kubernetes_errors
    def unlabel(store: Kubernetes, pod) -> None:
        # The version makes the write fail if this member's view is outdated.
        metadata = k8s_client.V1ObjectMeta(labels={"role": None}, resource_version=pod.metadata.resource_version)
        store._api.patch_namespaced_pod(pod.metadata.name, store._namespace, k8s_client.V1Pod(metadata=metadata))

    def touch(store: Kubernetes, data: dict):
        if holds_lock(store):
            for name, pod in store._pods.copy().items():
                if name != store._name and pod.metadata.labels.get("role") == "master":
                    unlabel(store, pod)
        return touch_member(store, data)

    Kubernetes.touch_member = touch


def await_all_candidates() -> None:
    """Without a record of the synchronous standby, Patroni promotes the first member to start, even a stale one."""
    from patroni.ha import Ha

    is_healthiest_node = Ha.is_healthiest_node
    deadline = time.monotonic() + FIRST_ELECTION_SECONDS

    def has_reported(member) -> bool:
        return member.data.get("state") == "running" or member.data.get("role") == "uninitialized"

    def is_healthiest(ha: Ha) -> bool:
        is_undecided = ha.cluster.sync.is_empty and not all(map(has_reported, ha.cluster.members))
        if is_undecided and time.monotonic() < deadline:
            return False
        return is_healthiest_node(ha)

    Ha.is_healthiest_node = is_healthiest


def track_incomplete_data() -> None:
    """Patroni does not notice that a base backup, a rewind or a removal was interrupted."""
    from patroni.postgresql import Postgresql
    from patroni.postgresql.bootstrap import Bootstrap
    from patroni.postgresql.rewind import Rewind

    def track(method, leaves_usable_data):
        def tracked(self, *args):
            data_directory.set_usable(False)
            result = method(self, *args)
            data_directory.set_usable(leaves_usable_data(self, result))
            return result

        return tracked

    Bootstrap.create_replica = track(Bootstrap.create_replica, lambda _, exit_code: exit_code == 0)
    # Patroni itself handles a rewind that fails.
    Rewind.pg_rewind = track(Rewind.pg_rewind, lambda rewind, _: not rewind._postgresql.cancellable.is_cancelled)
    Postgresql.remove_data_directory = track(Postgresql.remove_data_directory, lambda *_: False)


def check_version_before_copy() -> None:
    """Patroni copies a primary of any version. The check at the start misses one that was unreachable then."""
    from patroni.postgresql.bootstrap import Bootstrap

    create_replica = Bootstrap.create_replica

    def copy(bootstrap: Bootstrap, source) -> int | None:
        password = bootstrap._postgresql.config.replication["password"]
        is_reachable = versions.check_primary(source.conn_kwargs()["host"], password)
        return create_replica(bootstrap, source) if is_reachable else 1

    Bootstrap.create_replica = copy


def ignore_former_address() -> None:
    """Patroni refuses to start if its previous address responds. After a reboot, another pod can have that address."""
    from patroni.__main__ import Patroni

    # The StatefulSet keeps the names unique.
    Patroni.ensure_unique_name = lambda *_: None


def run_patroni(config_file: str) -> None:
    # Patroni is imported late, because it reloads this program in a subprocess whenever it starts PostgreSQL.
    from patroni.__main__ import main

    tolerate_slow_start()
    tolerate_slow_api()
    reread_token()
    unlabel_former_primary()
    await_all_candidates()
    track_incomplete_data()
    check_version_before_copy()
    ignore_former_address()
    sys.argv[1:] = [config_file]
    main()
