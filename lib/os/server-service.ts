/** How an installed server communicates its state to systemd, the agent and the installer. */
import { hostname } from 'node:os'
import { join } from 'node:path'
import { CONFIG_DIR } from './installation.ts'

/** EX_CONFIG. systemd restarts neither the server nor the controllers after it. */
export const EXIT_REMOVED = 78

/** The unit's RuntimeDirectory. It is in memory, and so stays writable when a disk fails. */
export const SERVER_RUN_DIR = '/run/flotilla-server'
/** In SERVER_RUN_DIR while the server serves. Contains its PID. */
export const SERVING_FILE = 'serving'
/** In SERVER_RUN_DIR from a fatal error until the server serves again. */
export const LAST_ERROR_FILE = 'last-error'

/** The unit's ConfigurationDirectory. It outlasts the loss of the data directory. */
export const SERVER_RECORD_DIR = join(CONFIG_DIR, 'server')
/** Exists once the server has had data. */
export const INITIALIZED_RECORD = `${SERVER_RECORD_DIR}/initialized`
/** In the data directory. Allows a server whose data is missing to join. */
export const JOIN_REQUEST_FILE = 'join-requested'

/** Exists while the service is enabled. */
export function enablementLink(service: 'flotilla-server' | 'flotilla-controllers'): string {
  return `/etc/systemd/system/multi-user.target.wants/${service}.service`
}

/** The command that repairs this host's server, quoted for a message. */
export function formatRejoinCommand(): string {
  return `"flotilla machine add --server ${hostname()}"`
}
