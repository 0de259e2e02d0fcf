/** Keeps the WireGuard device configured, and finds out with which peers it has a session. */
import { isDeepStrictEqual } from 'node:util'
import { limiter } from '../../../lib/async/limiter.ts'
import { DONE, type Result } from '../../../lib/controller/controller.ts'
import { createLoop } from '../../../lib/controller/loop.ts'
import { systemClock } from '../../../lib/time/clock.ts'
import { PROBE_PORT } from '../names.ts'
import { configureDevice, hasDevice, readDevice } from './device.ts'
import { createPinger } from './pings.ts'
import {
  type Activity,
  type DeviceConfig,
  DISCONNECTED_AFTER_POLLS,
  type ObservedDevice,
  planDevice,
  planRecovery,
} from './plan.ts'

export interface WireguardMonitor {
  start(signal: AbortSignal): Promise<void>
  /** Undefined stops the polling. An existing device is compared with the last configuration, and not read. */
  configure(config: DeviceConfig | undefined, isNewDevice?: boolean): Promise<void>
  /** Those of the last configuration. */
  peers(): DeviceConfig['peers'] | undefined
  /** The sorted names of the leases without a session. Undefined until that is known for every peer. */
  disconnected(): readonly string[] | undefined
}

const POLL_MS = 2_000
/** Reading the device runs `wg`. While every peer answers its pings, that can only reveal changes by other programs. */
const MAX_SKIPPED_READS = 14

/** Calls `onChange` when `disconnected` changes, or when the device has to be configured again. */
export function createWireguardMonitor(onChange: () => void): WireguardMonitor {
  const serialize = limiter(1)
  const loop = createLoop()
  const pinger = createPinger(PROBE_PORT)
  let applied: DeviceConfig | undefined
  let activity: ReadonlyMap<string, Activity> = new Map()
  let disconnected: readonly string[] | undefined
  let skippedReads = 0
  const poll = async (config: DeviceConfig): Promise<void> => {
    const unansweredKeys = [...config.peers].flatMap(([key, { address }]) => (pinger.hasAnswered(address) ? [] : key))
    const wasHealthy =
      disconnected?.length === 0 && [...config.peers.keys()].every((key) => activity.get(key)?.silentPolls === 0)
    if (wasHealthy && unansweredKeys.length === 0 && hasDevice() && skippedReads < MAX_SKIPPED_READS) {
      skippedReads++
      return pinger.ping(listDirectAddresses(config))
    }
    const seen = await readDevice()
    if (skippedReads > 0) activity = discountOldTraffic(activity, unansweredKeys, seen)
    skippedReads = 0
    const recovery = planRecovery(config, seen, activity, systemClock.now().getTime() / 1_000)
    await configureDevice([...planDevice(config, seen), ...recovery.args], config)
    activity = recovery.activity
    pinger.ping(listDirectAddresses(config))
    const silences = [...config.peers].map(([key, { name }]) => ({ name, polls: activity.get(key)?.silentPolls ?? 0 }))
    const silent = silences.filter(({ polls }) => polls >= DISCONNECTED_AFTER_POLLS).map(({ name }) => name)
    const isPending = disconnected === undefined && silences.filter(({ polls }) => polls > 0).length > silent.length
    if (isPending || isDeepStrictEqual(silent.sort(), disconnected)) return
    disconnected = silent
    onChange()
  }
  const onFailure = (): void => {
    applied = undefined // the next round repairs the device, or reports the error
    onChange()
  }
  // `applied` is read under the lock, because a waiting `configure` clears it for a moment, and does not wake the loop.
  const sync = (): Promise<Result> =>
    serialize(async () => {
      if (applied) await poll(applied).catch(onFailure)
      return applied ? { requeueAfterMs: POLL_MS } : DONE
    })
  return {
    peers: () => applied?.peers,
    disconnected: () => disconnected,
    configure: (config, isNewDevice) =>
      serialize(async () => {
        const before = applied
        applied = undefined
        if (config === undefined) {
          pinger.close()
          activity = new Map()
          disconnected = undefined
        } else {
          const current = before && !isNewDevice ? before : await readDevice()
          await configureDevice(planDevice(config, current, activity), config)
        }
        applied = config
        if (config && !before) loop.wake()
      }),
    start: async (signal) => {
      await loop.run({ sync }, signal)
      pinger.close()
    },
  }
}

/** A relayed peer cannot be pinged directly. */
function listDirectAddresses({ peers }: DeviceConfig): Set<string> {
  const direct = [...peers.values()].filter(({ allowedIPs }) => allowedIPs.length > 0)
  return new Set(direct.map(({ address }) => address))
}

/** After skipped reads, the counter of a peer that has just gone silent has grown too. That must not count as activity. */
function discountOldTraffic(
  activity: ReadonlyMap<string, Activity>,
  unansweredKeys: readonly string[],
  seen: ObservedDevice,
): Map<string, Activity> {
  const updated = new Map(activity)
  for (const key of unansweredKeys) {
    const last = activity.get(key)
    const peer = seen.peers.get(key)
    if (last && peer) updated.set(key, { ...last, receivedBytes: peer.receivedBytes })
  }
  return updated
}
