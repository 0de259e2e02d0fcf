/** Turns the state of the pod network into the conditions NetworkReady and PeersReachable. */
import { NETWORK_READY, PEERS_REACHABLE } from '../../lib/domain/machines/network-isolation.ts'
import type { ConditionRegistry, OwnedCondition } from '../machine/conditions.ts'
import type { NetworkState } from './probe/verdict.ts'

const AWAITING_PEERS: OwnedCondition = {
  type: PEERS_REACHABLE,
  status: 'Unknown',
  reason: 'Probing',
  message: 'no other machine has answered the network probe yet',
}

/** `readState` returns undefined if the fleet has no network. */
export function ownNetworkConditions(conditions: ConditionRegistry, readState: () => NetworkState | undefined): void {
  conditions.own([NETWORK_READY, PEERS_REACHABLE]).set(() => {
    const state = readState()
    if (state === undefined) return []
    const { isReady, message, isAwaitingPeers, reason = isReady ? 'InNetwork' : 'NotInNetwork' } = state
    const ready: OwnedCondition = { type: NETWORK_READY, status: isReady ? 'True' : 'False', reason, message }
    return isAwaitingPeers ? [ready, AWAITING_PEERS] : [ready]
  })
}
