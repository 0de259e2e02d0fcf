/** The calls with which the update controller and the CLI upgrade a host. */
import { durationOr } from '../../../crds/kind/duration.ts'
import type { Sockets } from '../../client/websocket.ts'
import { scaledTimeout } from '../../time/timeouts.ts'
import type { CheckSettings } from '../update/health-gates.ts'
import { copyPackage, EXIT_REFUSED, type PackageRef, type StoreResult, storePackage } from './copies.ts'
import { type Attempt, type Facts, parseAttempt, parseFacts } from './facts.ts'
import { createScriptRunner, type HostName, scriptError } from './script.ts'

export type { PackageRef, StoreResult } from './copies.ts'
export { type HostName, LOCAL_HOST } from './script.ts'

export interface AttemptRequest {
  /** Up to 100 letters, digits, dots, dashes and underscores. A host runs each ID at most once. */
  readonly id: string
  /** It must be stored on the host. */
  readonly package: PackageRef
  readonly settings: CheckSettings
  readonly canRollBack: boolean
}

/** Each call is one try with a timeout, and is idempotent. After a rejection its effect is unknown, so repeat it. */
export interface Hosts {
  /** Changes nothing. `version` is the wanted one. */
  inspect(host: HostName, version: string, signal: AbortSignal): Promise<Facts>
  /** Sends nothing if the host has an intact copy. */
  store(host: HostName, file: PackageRef, content: Buffer, signal: AbortSignal): Promise<StoreResult>
  /** Like `store`, from the first of `holders` that is reachable and has an intact copy. */
  copy(host: HostName, file: PackageRef, holders: readonly HostName[], signal: AbortSignal): Promise<StoreResult>
  /** Resolves once the host continues by itself. A refusal is `unchanged`, and the host does not record it. */
  start(host: HostName, request: AttemptRequest, signal: AbortSignal): Promise<Attempt>
  /** Does not wait for the result. Undefined if the attempt has not started, or its `start` was interrupted. */
  readAttempt(host: HostName, id: string, signal: AbortSignal): Promise<Attempt | undefined>
}

const QUERY_TIMEOUT_MS = 15_000
/** Includes repacking the installed files. */
const START_TIMEOUT_MS = 300_000
/** For the health check's process to start and exit. */
const CHECK_GRACE_MS = 30_000
const INSTALL_AND_ROLLBACK_MS = 360_000

export function createHosts(api: Sockets): Hosts {
  const runScript = createScriptRunner(api)

  async function query(host: HostName, args: readonly string[], signal: AbortSignal): Promise<string> {
    const result = await runScript(host, { args, timeoutMs: scaledTimeout(QUERY_TIMEOUT_MS) }, signal)
    if (result.code !== 0) throw scriptError(result)
    return result.stdout
  }

  async function start(host: HostName, request: AttemptRequest, signal: AbortSignal): Promise<Attempt> {
    const { id, package: file, settings, canRollBack } = request
    const checkSeconds = Math.ceil(healthCheckLimitMs(settings) / 1_000)
    const args = ['start', id, file.sha256, file.installedBytes, checkSeconds, canRollBack]
    const input = [Buffer.from(`${JSON.stringify(settings)}\n`)]
    const result = await runScript(host, { args, input, timeoutMs: START_TIMEOUT_MS }, signal)
    if (result.code === EXIT_REFUSED) return { id, state: 'unchanged', message: scriptError(result).message }
    const attempt = parseAttempt(result.stdout)
    if (attempt === undefined) throw scriptError(result)
    return attempt
  }

  return {
    inspect: async (host, version, signal) => parseFacts(await query(host, ['inspect', version], signal)),
    store: (host, file, content, signal) => storePackage({ runScript, host, file }, content, signal),
    copy: (host, file, holders, signal) => copyPackage({ runScript, host, file }, holders, signal),
    start,
    readAttempt: async (host, id, signal) => parseAttempt(await query(host, ['attempt', id], signal)),
  }
}

export function isServer({ services }: Pick<Facts, 'services'>): boolean {
  return services.includes('flotilla-server')
}

/** How long after its start an attempt without a result is overdue. */
export function attemptLimitMs(settings: Pick<CheckSettings, 'gates' | 'timeoutMs' | 'soakMs'>): number {
  return healthCheckLimitMs(settings) + INSTALL_AND_ROLLBACK_MS
}

function healthCheckLimitMs({ gates, timeoutMs, soakMs }: Parameters<typeof attemptLimitMs>[0]): number {
  const gateTimeoutsMs = gates.map(({ timeout }) => durationOr(timeout, 0))
  return Math.max(timeoutMs, ...gateTimeoutsMs) + soakMs + CHECK_GRACE_MS
}
