/** Keeps the WireGuard device configured, and finds out with which peers it has a session. */
import { createSocket, type Socket } from 'node:dgram'
import { isDeepStrictEqual } from 'node:util'
import { limiter } from '../../../lib/async/limiter.ts'
import { DONE, type Result } from '../../../lib/controller/controller.ts'
import { createLoop } from '../../../lib/controller/loop.ts'
import { systemClock } from '../../../lib/time/clock.ts'
import { PROBE_PORT } from '../names.ts'
import { configureDevice, readDevice } from './device.ts'
import { type Activity, type DeviceConfig, DISCONNECTED_AFTER_POLLS, planDevice, planRecovery } from './plan.ts'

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

/** Calls `onChange` when `disconnected` changes, or when the device has to be configured again. */
export function createWireguardMonitor(onChange: () => void): WireguardMonitor {
  const serialize = limiter(1)
  const loop = createLoop()
  let applied: DeviceConfig | undefined
  let activity: ReadonlyMap<string, Activity> = new Map()
  let disconnected: readonly string[] | undefined
  let socket: Socket | undefined
  const poll = async (config: DeviceConfig): Promise<void> => {
    const seen = await readDevice()
    const recovery = planRecovery(config, seen, activity, systemClock.now().getTime() / 1_000)
    await configureDevice([...planDevice(config, seen), ...recovery.args], config)
    activity = recovery.activity
    socket ??= createSocket('udp4').on('error', () => undefined)
    ping(socket, config)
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
  const sync = async (): Promise<Result> => {
    await serialize(async () => {
      if (applied) await poll(applied).catch(onFailure)
    })
    return applied ? { requeueAfterMs: POLL_MS } : DONE
  }
  return {
    peers: () => applied?.peers,
    disconnected: () => disconnected,
    configure: (config, isNewDevice) =>
      serialize(async () => {
        const before = applied
        applied = undefined
        if (config === undefined) {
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
      socket?.close()
    },
  }
}

/**
 * A keepalive gets no reply, and postpones the receiver's own. These packets do reach the peer's counters, and its
 * kernel answers them with "port unreachable" even while its agent is down.
 */
function ping(socket: Socket, { peers }: DeviceConfig): void {
  for (const { address, allowedIPs } of peers.values()) if (allowedIPs.length > 0) socket.send('', PROBE_PORT, address)
}
