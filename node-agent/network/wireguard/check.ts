/**
 * Reports in the machine's lease whether it can switch to WireGuard. This is independent of the network's rounds, which
 * may be failing for a cause that the switch removes.
 */
import { readFile } from 'node:fs/promises'
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { Subnet } from '../../../crds/subnet/subnet.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { DONE, type Result } from '../../../lib/controller/controller.ts'
import { createLoop } from '../../../lib/controller/loop.ts'
import {
  activeBackend,
  DEFAULT_WIREGUARD_PORT,
  readPendingSwitch,
  requestedBackend,
  tunnelPort,
  usesPort,
} from '../../../lib/domain/network/backend.ts'
import { readSubnets } from '../../../lib/domain/network/subnet-network.ts'
import { findMissingDriver, findMissingTool, hasDevice, tryDevice } from './device.ts'

type CheckResult = NonNullable<NonNullable<Subnet['status']>['wireguardCheck']>

interface CheckOptions {
  readonly client: Pick<ApiClient, 'patch'>
  readonly machineName: string
  readonly subnets: () => readonly Readonly<Subnet>[]
  readonly log: Logger
}

export interface WireguardCheck {
  readonly wake: () => void
  start(signal: AbortSignal): Promise<void>
}

/** No event signals an installed package or a change of a port. */
const RESYNC_MS = 10_000
const COALESCE_MS = 500
/** In a merge patch, null removes a field. */
const CLEARED = { requestedAt: null, problem: null, portInUse: null }

export function createWireguardCheck({ client, machineName, subnets, log }: CheckOptions): WireguardCheck {
  const loop = createLoop()
  const check = createChecker()
  const sync = async (signal: AbortSignal): Promise<Result> => {
    const { root } = readSubnets(subnets().filter(({ spec }) => spec.parent === undefined))
    const leases = subnets().filter(({ spec }) => spec.machineName === machineName)
    if (root === undefined || leases.length === 0) return DONE
    const result = await check(root)
    const wireguardCheck = Object.keys(result).length > 0 ? { ...CLEARED, ...result } : null
    for (const { metadata, status } of leases) {
      if (isDeepStrictEqual(result, status?.wireguardCheck ?? {})) continue
      const body = { status: { wireguardCheck } }
      await client.patch(Subnet, metadata.name, { type: 'merge', subresource: 'status', body, signal })
    }
    return { requeueAfterMs: RESYNC_MS }
  }
  const onError = (err: unknown): void => log.debug({ err }, 'failed to report the WireGuard check')
  const retry = { delayMs: RESYNC_MS, onError }
  return {
    wake: loop.wake,
    start: (signal) => loop.run({ sync: () => sync(signal), retry, coalesceMs: COALESCE_MS }, signal),
  }
}

/** Without a pending switch, the check creates nothing, and its result is empty unless it finds a problem. */
function createChecker(): (root: Readonly<Subnet>) => Promise<CheckResult> {
  /** The switch for which the trial device has worked. */
  let passedRequest: string | undefined
  const findProblem = async (requestedAt: string | undefined): Promise<string | undefined> => {
    if (requestedAt === undefined) return await findMissingDriver()
    if (requestedAt === passedRequest) return undefined
    const problem = await tryDevice()
    if (problem === undefined) passedRequest = requestedAt
    return problem
  }
  return async (root) => {
    const requestedAt = readPendingSwitch(root)?.requestedAt
    const active = activeBackend(root)
    if (requestedAt === undefined && active.type === 'wireguard') return {}
    const problem = findMissingTool() ?? (await findProblem(requestedAt))
    const port = requestedAt === undefined ? DEFAULT_WIREGUARD_PORT : tunnelPort(requestedBackend(root))
    // Just after a switch away from WireGuard, the device still has its port.
    const isLeavingWireguard = requestedAt === undefined && hasDevice()
    const isInUse = !isLeavingWireguard && !usesPort(active, port) && (await isUdpPortInUse(port))
    return { ...(requestedAt && { requestedAt }), ...(problem && { problem }), ...(isInUse && { portInUse: port }) }
  }
}

/** Does not bind the port, which could keep its owner from restarting. */
async function isUdpPortInUse(port: number): Promise<boolean> {
  const ipv4 = await readFile('/proc/net/udp', 'utf8')
  const ipv6 = await readFile('/proc/net/udp6', 'utf8').catch(() => '') // a kernel without IPv6
  const localPorts = (ipv4 + ipv6).matchAll(/: [0-9A-F]{8,32}:([0-9A-F]{4}) /g)
  return [...localPorts].some(([, hex = '']) => Number.parseInt(hex, 16) === port)
}
