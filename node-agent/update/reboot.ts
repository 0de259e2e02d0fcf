/**
 * Reboots through logind. logind lets root override inhibitors, so they are checked first, and logged-in users get a
 * warning and a grace period. Without logind there are no sessions or inhibitors, and systemd is called directly.
 */
import type { Logger } from 'pino'
import { run } from '../../lib/os/command.ts'
import { type Clock, sleep, systemClock } from '../../lib/time/clock.ts'
import { PROPAGATION_MS } from '../services/departures.ts'
import { BusRefusedError } from '../units/systemd/dbus-connection.ts'
import { type SystemBusCall, startUnit } from './system-bus.ts'

export interface Rebooter {
  /** Describes the inhibitor or users that block a reboot. */
  findInhibitor(signal: AbortSignal): Promise<string | undefined>
  /** Reboots the machine. Settles only if the reboot fails or `signal` aborts. */
  reboot(signal: AbortSignal): Promise<void>
}

interface RebooterOptions {
  readonly callBus: SystemBusCall
  readonly log: Pick<Logger, 'info'>
  readonly clock?: Clock
  /** Broadcasts a message to logged-in users. */
  readonly broadcast?: (text: string) => Promise<void>
}

const LOGIN = { destination: 'org.freedesktop.login1', path: '/org/freedesktop/login1' }
const MANAGER = { ...LOGIN, interface: 'org.freedesktop.login1.Manager' }
const BUS = { destination: 'org.freedesktop.DBus', path: '/org/freedesktop/DBus', interface: 'org.freedesktop.DBus' }
/** Time for users to finish their work. */
const USER_GRACE_MS = 600_000
/** Services may be slow to stop. */
const SHUTDOWN_TIMEOUT_MS = 600_000

export function createLogindRebooter({
  callBus,
  log,
  clock = systemClock,
  broadcast = wall,
}: RebooterOptions): Rebooter {
  /** When a logged-in user was first seen; undefined while there are none. */
  let usersSinceMs: number | undefined
  return {
    findInhibitor: async () => {
      const inhibitors = await findInhibitors(callBus)
      if (inhibitors === undefined) return undefined
      const blocker = inhibitors.find(([what, , , mode]) => mode === 'block' && what.split(':').includes('shutdown'))
      if (blocker) return `${blocker[1]} blocks a shutdown: ${blocker[2]}`
      const users = await listLoggedInUsers(callBus)
      if (users.length === 0) usersSinceMs = undefined
      if (users.length === 0) return undefined
      const isFirstNotice = usersSinceMs === undefined
      usersSinceMs ??= clock.monotonicMs()
      const leftMs = usersSinceMs + USER_GRACE_MS - clock.monotonicMs()
      if (leftMs <= 0) return undefined
      if (isFirstNotice) await broadcast(`This machine reboots for an update in ${USER_GRACE_MS / 60_000} minutes.`)
      return `${users.join(', ')} logged in; waiting up to ${USER_GRACE_MS / 60_000} minutes`
    },
    reboot: async (signal) => {
      log.info('rebooting for an update')
      if (await findInhibitors(callBus)) await callBus({ ...MANAGER, member: 'Reboot', signature: 'b', body: [false] })
      else await startUnit(callBus, 'reboot.target', 'replace-irreversibly')
      if (await sleep(clock, SHUTDOWN_TIMEOUT_MS, signal))
        throw new Error('the machine is still up after the reboot request')
    },
  }
}

/** For the reported phase to reach the controllers, and the withdrawal of the endpoints to reach all machines. */
export const LEAVE_SERVICES_MS = 1_000 + PROPAGATION_MS

/** Lets the replicas that no drain moves, such as those of DaemonSets, leave their Services before the reboot. */
export function afterLeavingServices(rebooter: Rebooter): Rebooter {
  return {
    ...rebooter,
    reboot: async (signal) => {
      if (await sleep(systemClock, LEAVE_SERVICES_MS, signal)) await rebooter.reboot(signal)
    },
  }
}

/** What, who, why, mode. */
type Inhibitor = readonly [string, string, string, string]

/** Undefined if logind is absent. Activation errors have many names, so this checks for a name owner instead. */
async function findInhibitors(callBus: SystemBusCall): Promise<readonly Inhibitor[] | undefined> {
  try {
    const [inhibitors] = (await callBus({ ...MANAGER, member: 'ListInhibitors' })) as [readonly Inhibitor[]]
    return inhibitors
  } catch (error) {
    if (!(error instanceof BusRefusedError)) throw error
    const [isThere] = await callBus({ ...BUS, member: 'NameHasOwner', signature: 's', body: [LOGIN.destination] })
    if (isThere) throw error
    return undefined
  }
}

/** Since systemd 256, root's sessions are `user-early`. */
const USER_CLASSES: ReadonlySet<unknown> = new Set(['user', 'user-early', 'user-light', 'user-early-light'])

/** Excludes the sessions of greeters and services. */
async function listLoggedInUsers(callBus: SystemBusCall): Promise<string[]> {
  const [sessions] = (await callBus({ ...MANAGER, member: 'ListSessions' })) as [
    [string, number, string, string, string][],
  ]
  const users = await Promise.all(
    sessions.map(async ([, , user, , path]) => {
      const read = (name: string) => sessionProperty(callBus, path, name)
      const [kind, state] = await Promise.all([read('Class'), read('State')])
      return USER_CLASSES.has(kind) && state !== 'closing' ? [user] : []
    }),
  )
  return [...new Set(users.flat())].toSorted()
}

/** Undefined for a session that has ended meanwhile. */
async function sessionProperty(callBus: SystemBusCall, path: string, name: string): Promise<unknown> {
  const body = ['org.freedesktop.login1.Session', name]
  const property = {
    ...LOGIN,
    path,
    interface: 'org.freedesktop.DBus.Properties',
    member: 'Get',
    signature: 'ss',
    body,
  }
  return await callBus(property).then(
    ([value]) => (value as { readonly value: unknown }).value,
    () => undefined,
  )
}

async function wall(text: string): Promise<void> {
  // Best effort: `wall` may not be installed.
  await run('wall', [text]).catch(() => undefined)
}
