"""Connects the handover to Patroni 4.0, which chooses the synchronous standby, and would promote only that."""
from handover import Handover


def attach_handover(handover: Handover) -> None:
    # Patroni's modules import each other, and load only if its package `postgresql` comes before `ha`.
    from patroni.postgresql.sync import SyncHandler
    from patroni.dcs import Cluster
    from patroni.ha import Ha

    initialize = Ha.__init__
    current_state = SyncHandler.current_state

    def initialize_and_attach(ha: Ha, patroni) -> None:
        initialize(ha, patroni)
        handover.ha = ha

    def choose_standby(handler: SyncHandler, cluster: Cluster):
        failing = handover.list_failing_standbys()
        candidates = [member for member in cluster.members if member.name not in failing]
        state = current_state(handler, Cluster(**{**cluster._asdict(), "members": candidates}))
        # Patroni would forget a standby that is disconnected, and leave an isolated primary without a successor.
        # Keeping it is safe, because PostgreSQL acknowledges no commit without it.
        is_recorded = bool(state.sync) and state.sync == set(cluster.sync.voters)
        if is_recorded and (not state.active or handover.is_awaiting_handover()):
            return state._replace(active=state.sync, sync_confirmed=state.sync)
        return state

    Ha.__init__ = initialize_and_attach
    SyncHandler.current_state = choose_standby
