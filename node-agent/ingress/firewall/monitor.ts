/** Checks the host firewall periodically, beside the proxy's loop so that no endpoint change waits for it. */

import { IGNORE_FIREWALL_ANNOTATION } from '../../../crds/keys/ingress.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { FIREWALL_BLOCKED } from '../../../lib/domain/ingress/machines.ts'
import { systemClock } from '../../../lib/time/clock.ts'
import type { WarnOnce } from '../../warn-once.ts'
import type { ProxyState } from '../state.ts'
import { type BlockedPort, type FleetAddresses, findBlockedPorts } from './blocked-ports.ts'

const INTERVAL_MS = 30_000
const INTERVAL_WHILE_BLOCKED_MS = 5_000
const SERVING: ProxyState = { status: 'True', reason: 'Serving', message: 'HAProxy serves ports 80 and 443' }
const UNCHECKED: ProxyState = { ...SERVING, message: `${SERVING.message}; the host firewall was not checked` }

/** Returns the state of a running proxy, or undefined until the first check has finished. Starts a check if one is due. */
export type FirewallMonitor = (machine: Readonly<Machine>, hasTls: boolean) => ProxyState | undefined

export function createFirewallMonitor(
  fleet: FleetAddresses,
  onChecked: () => void,
  warnOnce: WarnOnce,
): FirewallMonitor {
  let result: readonly BlockedPort[] | 'unreadable' | undefined
  let checkedAtMs = Number.NEGATIVE_INFINITY
  const check = async (): Promise<void> => {
    checkedAtMs = Number.POSITIVE_INFINITY // until it has finished
    try {
      result = await findBlockedPorts(fleet)
    } catch (error) {
      result = 'unreadable'
      warnOnce('failed to read the rules of the host firewall', error)
    }
    checkedAtMs = systemClock.monotonicMs()
    onChecked()
  }
  return ({ metadata }, hasTls) => {
    if (metadata.annotations?.[IGNORE_FIREWALL_ANNOTATION] === 'true') return UNCHECKED
    const blocked = typeof result === 'object' ? result.filter(({ port }) => hasTls || port === 80) : []
    const intervalMs = blocked.length > 0 ? INTERVAL_WHILE_BLOCKED_MS : INTERVAL_MS
    if (systemClock.monotonicMs() - checkedAtMs >= intervalMs) void check()
    if (result === undefined) return undefined
    if (result === 'unreadable') return UNCHECKED
    return blocked.length > 0 ? describeBlocked(blocked, metadata.name) : SERVING
  }
}

function describeBlocked(blocked: readonly BlockedPort[], machineName: string): ProxyState {
  const ports = blocked.map(({ port }) => `port ${port}`).join(' and ')
  const commands = blocked.map(({ command }) => command).join(' && ')
  const alternatives = `"flotilla ingress exclude ${machineName}" or "flotilla ingress include ${machineName} --ignore-firewall"`
  const message = `the host firewall blocks ${ports}; run "${commands}" on the machine or, if that is intended, ${alternatives}`
  return { status: 'True', reason: FIREWALL_BLOCKED, message }
}
