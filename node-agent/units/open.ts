/** Chooses the unit driver of this machine. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { DriverUnavailableError, type UnitDriver } from './driver.ts'
import { openProcessDriver } from './process/driver.ts'
import type { BusAddress } from './systemd/bus.ts'
import { defaultAddress, openSystemdDriver } from './systemd/driver.ts'

/** Exists only if systemd is the init system; see sd_booted(3). */
const SYSTEMD_BOOTED_PATH = '/run/systemd/system'

interface OpenUnitDriverOptions {
  readonly kind: 'auto' | 'system' | 'user' | 'process'
  /** The driver uses its subdirectories `agent/units`, `agent/run` and `agent/logs`. */
  readonly dataDir: string
  readonly log: Logger
}

interface OpenedUnitDriver {
  readonly driver: UnitDriver
  /** Explains the choice to the user. */
  readonly reason: string
}

/** Rejects with DriverUnavailableError if a requested or detected systemd does not respond. */
export async function openUnitDriver({ kind, dataDir, log }: OpenUnitDriverOptions): Promise<OpenedUnitDriver> {
  const unitDir = join(dataDir, 'agent/units')
  const { choice, reason } = kind === 'auto' ? choose() : { choice: kind, reason: `the ${kind} driver was requested` }
  if (choice === 'process') {
    const driver = await openProcessDriver({
      unitDir,
      runDir: join(dataDir, 'agent/run'),
      logDir: join(dataDir, 'agent/logs'),
      log,
    })
    return { driver, reason }
  }
  const address = choice === 'user' ? userAddress() : defaultAddress('system')
  if (!address) throw new DriverUnavailableError("the user's systemd has no socket in $XDG_RUNTIME_DIR")
  return { driver: await openSystemdDriver({ kind: choice, unitDir, log, address }), reason }
}

function choose(): { readonly choice: 'system' | 'user' | 'process'; readonly reason: string } {
  const isRoot = process.getuid?.() === 0
  const isBooted = existsSync(SYSTEMD_BOOTED_PATH)
  if (isRoot && isBooted)
    return { choice: 'system', reason: 'running as root under systemd: units run as system units' }
  if (userAddress())
    return { choice: 'user', reason: "not root, and the user's systemd is running: units run as user units" }
  const why = isBooted ? "not root, and the user's systemd is not running" : 'systemd is not running on this machine'
  return {
    choice: 'process',
    reason: `${why}: services run as child processes, and units that require systemd are rejected`,
  }
}

/** The user's bus, or else the manager's private socket; undefined if the manager is not running. */
function userAddress(): BusAddress | undefined {
  const runtimeDir = process.env.XDG_RUNTIME_DIR ?? `/run/user/${process.getuid?.()}`
  const own = join(runtimeDir, 'systemd/private')
  if (!existsSync(own)) return undefined
  const bus = defaultAddress('user')
  return existsSync(bus.socketPath) ? bus : { socketPath: own, isBus: false }
}
