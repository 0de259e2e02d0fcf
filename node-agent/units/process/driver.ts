/** The unit driver for machines without systemd (containers): supervises .service units as child processes. */
import { setMaxListeners } from 'node:events'
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { homedir, hostname, userInfo } from 'node:os'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { readBootID } from '../../../lib/os/boot.ts'
import { readTextOrEmpty } from '../../../lib/os/files.ts'
import { usageOfProcesses } from '../../stats/proc.ts'
import type { UnitDriver } from '../driver.ts'
import { openUnitDirectory } from '../unit-directory.ts'
import { isUnitName } from '../unit-name.ts'
import { captureLogs } from './captured-log.ts'
import { childLauncher, readProcess } from './child-launcher.ts'
import type { Host } from './command-line.ts'
import { NEVER_STARTED, type ServiceState } from './service-state.ts'
import { superviseServices } from './services.ts'

interface ProcessDriverOptions {
  /** `<data-dir>/agent/units`. */
  readonly unitDir: string
  /** Process state from which the agent recovers after a crash. */
  readonly runDir: string
  /** Output of the services, at most 8 MB each. */
  readonly logDir: string
  readonly log: Logger
  /** How long `remove` waits for a service to stop before it kills all of its processes. */
  readonly stopDeadlineMs?: number
}

/** Adopts the services of a previous agent; throws if that agent is still alive. `close` leaves services running. */
export async function openProcessDriver(options: ProcessDriverOptions): Promise<UnitDriver> {
  const host = thisHost()
  const files = await openUnitDirectory(options.unitDir)
  const records = openRecords(options.runDir, host.bootId)
  const stopping = new AbortController()
  setMaxListeners(0, stopping.signal) // one for each process
  const logs = captureLogs(options.logDir, [...(await files.read()).keys()])
  return superviseServices({
    kind: 'process',
    files,
    records,
    logs,
    host,
    launcher: childLauncher({ openOutput: logs.openOutput, signal: stopping.signal }),
    usageOf: usageOfProcesses,
    log: options.log,
    ...(options.stopDeadlineMs === undefined ? {} : { stopDeadlineMs: options.stopDeadlineMs }),
    onClose() {
      stopping.abort()
      logs.close()
      records.unlock()
    },
  })
}

function thisHost(): Host {
  const { username, uid } = userInfo()
  return {
    hostname: hostname(),
    // Containers often have no machine-id; `%m` is empty there.
    machineId: readTextOrEmpty('/etc/machine-id').trim(),
    bootId: readBootID().replaceAll('-', ''),
    runtimeDir: uid === 0 ? '/run' : (process.env.XDG_RUNTIME_DIR ?? `/run/user/${uid}`),
    userName: username,
    uid,
    home: homedir(),
  }
}

const LOCK = 'agent.lock'
const SUFFIX = '.json'

/**
 * Persists one state file per service for the next agent, and a lock that keeps two agents from supervising the same
 * services. Nothing is fsynced: a power loss also ends the processes, which the boot ID reveals.
 */
interface Records {
  load(): ReadonlyMap<string, ServiceState>
  /** Synchronous, because the state must be written before the process is spawned. */
  save(unit: string, state: ServiceState): void
  remove(unit: string): void
  unlock(): void
}

/** Throws if a running agent holds the lock. */
function openRecords(dir: string, bootId: string): Records {
  mkdirSync(dir, { recursive: true, mode: 0o700 })
  lock(join(dir, LOCK))
  const pathOf = (unit: string) => join(dir, unit + SUFFIX)
  return {
    load() {
      const units = readdirSync(dir)
        .filter((file) => file.endsWith(SUFFIX))
        .map((file) => file.slice(0, -SUFFIX.length))
      return new Map(units.filter(isUnitName).flatMap((unit) => readRecord(pathOf(unit), bootId, unit)))
    },
    save(unit, state) {
      const temp = join(dir, `.${unit}`)
      writeFileSync(temp, JSON.stringify({ bootId, state }), { mode: 0o600 })
      renameSync(temp, pathOf(unit))
    },
    remove: (unit) => rmSync(pathOf(unit), { force: true }),
    unlock: () => rmSync(join(dir, LOCK), { force: true }),
  }
}

function readRecord(path: string, bootId: string, unit: string): [string, ServiceState][] {
  try {
    const record = JSON.parse(readFileSync(path, 'utf8')) as { bootId?: string; state?: Partial<ServiceState> }
    return record.bootId === bootId ? [[unit, { ...NEVER_STARTED, ...record.state }]] : []
  } catch {
    // Treat an unreadable record as "never started".
    return []
  }
}

/** The lock includes the start time, so that a reused PID does not hold it forever. */
function lock(path: string): void {
  const mine = `${process.pid} ${readProcess(process.pid)?.startTicks ?? 0}`
  const holder = readTextOrEmpty(path).trim()
  const [pid = 0, startTicks] = holder.split(' ').map(Number)
  if (holder !== mine && pid > 0 && readProcess(pid)?.startTicks === startTicks) {
    throw new Error(`process ${pid} is already supervising these services (${path})`)
  }
  writeFileSync(path, mine, { mode: 0o600 })
}
