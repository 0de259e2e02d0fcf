/**
 * The systemd fence. An extension starts a transient timer with an absolute deadline, which starts the lease target in
 * the same transaction; only then are older timers stopped. A delayed message (from a frozen agent or bus) starts a
 * timer that elapses immediately. One timer is always active, so the agent may crash at any point.
 */
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { Variant } from 'dbus-next'
import { monotonicUs } from '../../../lib/time/clock.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import type { Fence, FenceTimes } from '../driver.ts'
import { catchRefusal, type SystemdBus } from './bus.ts'
import { BusRefusedError } from './dbus-connection.ts'
import {
  FENCE_DIR,
  fenceDropIn,
  fenceFiles,
  fenceUnsupportedReason,
  GATES,
  gateOf,
  LEASE_FILE,
  LEASE_TARGET,
  SCRIPT,
  SCRIPT_TEXT,
  TIMERS,
  timerOf,
  uidOfGate,
  untilOfTimer,
  WATCHDOG,
} from './fence-units.ts'
import { RUNTIME_UNIT_DIR, reload, writeIfChanged } from './files.ts'

const JOB_TIMEOUT_MS = 1_000
/** Stopping the target includes the grace period of its units. */
const TARGET_STOP_TIMEOUT_MS = 60_000
const NO_UNITS: readonly unknown[] = []

export function systemdFence(bus: SystemdBus, times: FenceTimes): Fence {
  let armed: readonly string[] = []
  const arm = async (untilUs: number, wants: readonly string[]): Promise<void> => {
    const name = timerOf(untilUs)
    const properties = await timerProperties(bus, untilUs, wants, times)
    const before = armed
    // Recorded first: a timer that started although the reply was lost must be stopped by the next extension.
    armed = [...before, name]
    const [job] = await bus.manager('StartTransientUnit', 'ssa(sv)a(sa(sv))', [name, 'replace', properties, NO_UNITS])
    const result = await bus.jobResult(String(job), scaledTimeout(JOB_TIMEOUT_MS))
    // The job is still queued, for example behind a reload. The older timers and the watchdog remain until it runs.
    if (result === '') throw new Error(`systemd has not started ${name} yet`)
    if (result !== 'done') {
      // The target must not be active without a timer.
      await stop(bus, [LEASE_TARGET])
      throw new Error(`systemd did not start ${name}: ${result}`)
    }
    if (wants.length === 0) return
    await stop(bus, before)
    armed = armed.filter((other) => !before.includes(other))
  }
  return {
    unsupported: fenceUnsupportedReason,
    dropIn: (file, claim) => fenceDropIn(file, claim, times),
    prepare: async () => {
      armed = await activeUnits(bus, TIMERS)
      await mkdir(FENCE_DIR, { recursive: true, mode: 0o755 })
      // An older agent used timers without the lease file; the earliest timer is the deadline.
      if (armed.length > 0 && !existsSync(SCRIPT)) writeLease(Math.min(...armed.map(untilOfTimer)))
      if (await writeFiles(times)) await reload(bus)
      if (armed.length > 0) await arm(monotonicUs() + times.stopAfterMs * 1_000, [])
    },
    keepRunning: (untilUs) => {
      if (isLeaseValid()) writeLease(untilUs)
    },
    extend: async (untilUs) => {
      if (!isLeaseValid()) await stopLeaseTarget(bus)
      writeLease(untilUs)
      await arm(untilUs, [LEASE_TARGET])
    },
    open: (uid) => open(bus, uid),
    close: (uid) => stop(bus, [gateOf(uid)]),
    openGates: async () => new Set((await activeUnits(bus, GATES)).flatMap((name) => uidOfGate(name) ?? [])),
  }
}

/** OnStartupSec is relative to the start of systemd, even in a container. */
async function timerProperties(bus: SystemdBus, untilUs: number, wants: readonly string[], times: FenceTimes) {
  const startedUs = Number(await bus.managerProperty('UserspaceTimestampMonotonic'))
  const afterUs = Math.max(1, Math.round(untilUs - startedUs))
  return [
    ['Description', new Variant('s', 'Exclusive units stop when this elapses')],
    ['TimersMonotonic', new Variant('a(st)', [['OnStartupSec', BigInt(afterUs)]])],
    ['AccuracyUSec', new Variant('t', BigInt(Math.round(times.accuracyMs * 1_000)))],
    ['RemainAfterElapse', new Variant('b', false)],
    ['DefaultDependencies', new Variant('b', false)],
    ['Wants', new Variant('as', [WATCHDOG, ...wants])],
  ]
}

/** Stops the target before a lost lease is reacquired, even if systemd has not yet noticed the loss. */
async function stopLeaseTarget(bus: SystemdBus): Promise<void> {
  const [job] = await bus.manager('StopUnit', 'ss', [LEASE_TARGET, 'replace']).catch(ifNotLoaded([undefined]))
  if (job === undefined) return
  const result = await bus.jobResult(String(job), TARGET_STOP_TIMEOUT_MS)
  if (result !== 'done') throw new Error(`${LEASE_TARGET} did not stop: ${result || 'no answer'}`)
}

function ifNotLoaded<T>(value: T): (error: unknown) => T {
  return (error) => {
    if (error instanceof BusRefusedError && error.errorName.endsWith('.NoSuchUnit')) return value
    throw error
  }
}

/** Returns whether systemd must reload. */
async function writeFiles(times: FenceTimes): Promise<boolean> {
  await writeIfChanged(SCRIPT, SCRIPT_TEXT)
  const changes = await Promise.all(
    fenceFiles(times).map(({ name, content }) => writeIfChanged(join(RUNTIME_UNIT_DIR, name), content)),
  )
  return changes.includes(true)
}

async function open(bus: SystemdBus, uid: string): Promise<string | undefined> {
  let job: unknown
  const refused = await catchRefusal(
    bus.manager('StartUnit', 'ss', [gateOf(uid), 'replace']).then((answer) => {
      job = answer[0]
    }),
  )
  if (refused !== undefined) return refused
  const result = await bus.jobResult(String(job), scaledTimeout(JOB_TIMEOUT_MS))
  if (result === '') return `systemd is busy and has not started ${gateOf(uid)} yet`
  return result === 'done' ? undefined : `the lease of this machine expired before the unit could start (${result})`
}

/** Units that are not loaded are already stopped. */
async function stop(bus: SystemdBus, names: readonly string[]): Promise<void> {
  await Promise.all(
    names.map(async (name) => {
      await bus.manager('StopUnit', 'ss', [name, 'replace']).catch(ifNotLoaded([]))
    }),
  )
}

async function activeUnits(bus: SystemdBus, pattern: string): Promise<readonly string[]> {
  const [rows] = await bus.manager('ListUnitsByPatterns', 'asas', [['active'], [pattern]])
  return (rows as unknown[][]).map((row) => String(row[0]))
}

/** /proc/uptime in hundredths of a second. A shell can read it, and it advances during suspend. */
function uptimeCs(): number {
  return Math.floor(Number(readFileSync('/proc/uptime', 'utf8').split(' ')[0]) * 100)
}

function isLeaseValid(): boolean {
  try {
    return Number(readFileSync(LEASE_FILE, 'utf8')) > uptimeCs()
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return false
    throw error
  }
}

/** Reads the uptime first, so that a delay between the two clocks can only shorten the lease. */
function writeLease(untilUs: number): void {
  const nowCs = uptimeCs()
  const leftCs = Math.floor((untilUs - monotonicUs()) / 10_000)
  writeFileSync(`${LEASE_FILE}.new`, `${nowCs + leftCs}\n`)
  renameSync(`${LEASE_FILE}.new`, LEASE_FILE)
}
