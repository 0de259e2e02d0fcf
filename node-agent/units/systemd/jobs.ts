/**
 * Starts, restarts and stops systemd units as their type allows.
 *
 * Activating units (sockets, timers, paths, targets, slices) start before services, because systemd refuses to start a
 * socket whose service is running. Such a service is restarted with its socket, or it would never receive connections.
 */
import type { Logger } from 'pino'
import { NEVER_RESTARTED_TYPES } from '../../../lib/domain/workloads/unit-hash.ts'
import { splitUnitName } from '../unit-name.ts'
import { catchRefusal, pathOfUnit, type SystemdBus } from './bus.ts'
import { BusRefusedError } from './dbus-connection.ts'

const UNIT = 'org.freedesktop.systemd1.Unit'

/** Exceeds systemd's default of 90 s, so that its own SIGKILL, which it logs, normally comes first. */
export const STOP_DEADLINE_MS = 120_000
const KILL_DEADLINE_MS = 10_000
const SIGKILL = 9
/** A connection may reactivate the service just before systemd receives the socket's job. */
const MAX_ATTEMPTS = 3

type Bus = Pick<SystemdBus, 'manager' | 'property' | 'jobResult'>

/** Services start last, because they may depend on or be activated by the other units. */
export function inStages(names: readonly string[]): readonly (readonly string[])[] {
  const isService = (name: string) => name.endsWith('.service')
  return [names.filter((name) => !isService(name)), names.filter(isService)].filter((stage) => stage.length > 0)
}

export async function startUnit(bus: Bus, name: string, log: Logger): Promise<void> {
  await refUnit(bus, name)
  const isSocket = splitUnitName(name).type === 'socket'
  if (isSocket && !(await isActive(bus, name))) await startSocketWithServices(bus, name, 'StartUnit', log)
  else await enqueueJob(bus, 'StartUnit', name)
}

export async function restartUnit(bus: Bus, name: string, log: Logger): Promise<void> {
  await refUnit(bus, name)
  const { type } = splitUnitName(name)
  if (type === 'socket') await startSocketWithServices(bus, name, 'RestartUnit', log)
  else await enqueueJob(bus, NEVER_RESTARTED_TYPES.has(type) ? 'StartUnit' : 'RestartUnit', name)
}

/**
 * systemd unloads an inactive unit, losing the reason (skipped, exited, stopped), unless a bus client holds a
 * reference. References are not available on the private socket.
 */
async function refUnit(bus: Bus, name: string): Promise<void> {
  await catchRefusal(bus.manager('RefUnit', 's', [name]))
}

/** Each start added one reference. */
export async function unrefUnit(bus: Bus, name: string): Promise<void> {
  while ((await catchRefusal(bus.manager('UnrefUnit', 's', [name]))) === undefined);
}

type JobVerb = 'StartUnit' | 'StopUnit' | 'RestartUnit' | 'ReloadUnit'

/**
 * Stops the services, starts the socket, then starts the services. systemd orders the first two jobs. The last is
 * deferred because it would replace the stop job; if the agent exits before then, the next connection activates the
 * service. A socket that fails to load stops nothing.
 */
async function startSocketWithServices(bus: Bus, socket: string, verb: JobVerb, log: Logger): Promise<void> {
  const isLoaded = (await bus.property(pathOfUnit(socket), UNIT, 'LoadState')) === 'loaded'
  const services = isLoaded ? await runningServicesOf(bus, socket) : []
  const stops = services.map((name) => enqueueJob(bus, 'StopUnit', name))
  const [started] = await Promise.all([enqueueJob(bus, verb, socket), ...stops])
  if (services.length === 0) return
  const finish = async () => {
    await untilStarted(bus, socket, verb, started)
    await Promise.all(services.map((name) => enqueueJob(bus, 'StartUnit', name)))
  }
  finish().catch((err: unknown) => log.warn({ err, socket, services }, 'failed to restart services after their socket'))
}

async function untilStarted(bus: Bus, socket: string, verb: JobVerb, first: string): Promise<void> {
  let started = first
  for (let tries = 1; (await bus.jobResult(started, STOP_DEADLINE_MS)) === 'failed' && tries < MAX_ATTEMPTS; tries++) {
    const services = await runningServicesOf(bus, socket)
    const stops = services.map((name) => enqueueJob(bus, 'StopUnit', name))
    started = (await Promise.all([enqueueJob(bus, verb, socket), ...stops]))[0]
  }
}

async function runningServicesOf(bus: Bus, socket: string): Promise<readonly string[]> {
  const triggers = (await bus.property(pathOfUnit(socket), UNIT, 'Triggers')) as readonly string[]
  const running = await Promise.all(triggers.map((name) => isActive(bus, name)))
  return triggers.filter((_, index) => running[index])
}

/** Queues the job and returns its object path. */
async function enqueueJob(bus: Bus, verb: JobVerb, name: string): Promise<string> {
  return String((await bus.manager(verb, 'ss', [name, 'replace']))[0])
}

async function isActive(bus: Bus, name: string): Promise<boolean> {
  const state = await bus.property(pathOfUnit(name), UNIT, 'ActiveState')
  return state !== 'inactive' && state !== 'failed'
}

/** Returns the job, or '' if the unit is not loaded. */
export async function stopUnit(bus: Bus, name: string): Promise<string> {
  try {
    return await enqueueJob(bus, 'StopUnit', name)
  } catch (error) {
    if (error instanceof BusRefusedError && error.errorName.endsWith('.NoSuchUnit')) return ''
    throw error
  }
}

export async function stopCompletely(bus: Bus, name: string, deadlineMs: number): Promise<void> {
  const stop = splitUnitName(name).isTemplate ? '' : await stopUnit(bus, name)
  if (stop === '' || (await bus.jobResult(stop, deadlineMs)) !== '') return
  await catchRefusal(bus.manager('KillUnit', 'ssi', [name, 'all', SIGKILL]))
  // A process may survive SIGKILL (on a hung disk). The unit must not be released while it runs.
  const ended = await bus.jobResult(stop, KILL_DEADLINE_MS)
  if (ended === '') throw new BusRefusedError('Timeout', 'still running after SIGKILL')
}

/** Waits for the reload to finish. Rejects with systemctl's message if it fails. */
export async function reloadUnit(bus: Bus, name: string): Promise<void> {
  const result = await bus.jobResult(await enqueueJob(bus, 'ReloadUnit', name), STOP_DEADLINE_MS)
  if (result === 'done') return
  if (result === 'invalid' || result === 'skipped')
    throw new BusRefusedError('Refused', `${name} is not active, cannot reload.`)
  const how = result === 'failed' ? ' failed: ExecReload= ended with an error' : `: ${result || 'still reloading'}`
  throw new BusRefusedError('Refused', `Job for ${name}${how}.`)
}
