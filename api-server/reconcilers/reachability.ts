/**
 * Probes each agent's endpoint, and reports in the Machine's Reachable condition if this server needs a tunnel to it
 * or has none. An agent is probed once per address and boot, after a connection fails, and with backoff while the
 * probe fails. With several servers, the condition describes the one that is worst off.
 */

import { connect } from 'node:tls'
import type { Logger } from 'pino'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { backoffMs } from '../../lib/async/backoff.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { findCondition, hasSameCondition, type NewCondition, setCondition } from '../../lib/controller/conditions.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { findReportingServer } from '../../lib/domain/diagnosis/message-compat.ts'
import { REACHABLE, REACHABLE_REASONS } from '../../lib/domain/machines/reachable.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { addressText } from '../address.ts'
import type { ReverseTunnels } from '../backends/reverse-tunnels.ts'
import type { Pki } from '../pki/files.ts'
import { objectOf } from '../registry/entry.ts'
import { ignoreStatus } from '../registry/errors.ts'
import { startReconciler } from '../registry/reconciler.ts'
import type { Registry } from '../registry/registry.ts'
import { announcedServers } from './endpoint-reconciler.ts'

const TIMEOUT_MS = 5_000
const BACKOFF = { firstMs: 5_000, maxMs: 60_000, jitter: 0 }
/** Each pass visits every machine. */
const DEBOUNCE_MS = 500
const CONCURRENCY = 32
const { direct, tunneled, unreachable } = REACHABLE_REASONS
const BEST_TO_WORST: readonly string[] = [direct, tunneled, unreachable]

interface ProbeOptions {
  readonly registry: Registry
  /** Read on every probe, because the CA can be rotated. */
  readonly pki: Pick<Pki, 'caCertificate'>
  readonly reverseTunnels: ReverseTunnels
  /** This server's announced address, if it may share its store. */
  readonly announced: string | undefined
  readonly log: Logger
}

/** The last probe of each machine, by name. */
type Attempts = Map<string, Attempt>

interface Attempt {
  readonly where: string
  /** The boot ID that the machine had reported at the time, if any. */
  readonly bootID: string | undefined
  readonly why: string | undefined
  /** Consecutive failures. */
  readonly failures: number
  readonly atMs: number
  /** The message that this server last derived from a probe, whether or not it was written. */
  message?: string | undefined
}

type ProbeContext = ProbeOptions & { readonly attempts: Attempts; readonly signal: AbortSignal }

/** The returned function stops the probes. */
export function startReachabilityProbes(options: ProbeOptions): () => Promise<void> {
  const { registry, reverseTunnels, log } = options
  const watch = registry.feed.cache(Machine as Kind)
  const attempts: Attempts = new Map()
  const reconcile = async (signal: AbortSignal): Promise<Result> => {
    const machines = [...watch.entries.from('')].map((entry) => objectOf(entry) as Machine)
    const names = new Set(machines.map(({ metadata }) => metadata.name))
    for (const [name, { why }] of attempts) {
      if (!names.has(name)) reverseTunnels.direct.delete(name)
      if (!names.has(name) || (why === undefined && !reverseTunnels.direct.has(name))) attempts.delete(name)
    }
    const context = { ...options, attempts, signal }
    const delayOf = (machine: Machine) => probeDelayMs(machine, attempts, performance.now())
    await forEachConcurrently(machines.filter(isMachineReady), CONCURRENCY, async (machine) => {
      if (delayOf(machine) === 0) await probeMachine(context, machine)
      if (!signal.aborted) await report(context, machine)
    })
    // A server that has reported a problem may leave the fleet, which changes no Machine.
    const recheckMs = machines.some(({ status }) => severity(findCondition(status?.conditions, REACHABLE)) > 0)
      ? BACKOFF.maxMs
      : Number.POSITIVE_INFINITY
    const requeueAfterMs = machines.reduce((least, machine) => Math.min(least, delayOf(machine)), recheckMs)
    return Number.isFinite(requeueAfterMs) ? { requeueAfterMs: requeueAfterMs + DEBOUNCE_MS } : DONE
  }
  const subscribe = (trigger: () => void): void => {
    reverseTunnels.onChange = trigger
  }
  return startReconciler({ name: 'reachability', log, watch, subscribe, debounceMs: DEBOUNCE_MS, reconcile })
}

const severity = (condition: NewCondition | undefined): number => BEST_TO_WORST.indexOf(condition?.reason ?? direct)

/** The time until the machine's next probe; infinite if none is needed. */
export function probeDelayMs(machine: Machine, attempts: Attempts, nowMs: number): number {
  const { metadata, status } = machine
  if (status?.agent === undefined || !isMachineReady(machine)) return Number.POSITIVE_INFINITY
  const last = attempts.get(metadata.name)
  if (last?.where !== agentAddress(status.agent) || last.bootID !== status.bootID) return 0
  if (last.why === undefined) return Number.POSITIVE_INFINITY
  return Math.max(0, last.atMs + backoffMs(BACKOFF, last.failures - 1) - nowMs)
}

const agentAddress = ({ address, port }: { readonly address: string; readonly port: number }) =>
  addressText({ host: address, port })

async function probeMachine(context: ProbeContext, { metadata: { name }, status }: Machine): Promise<void> {
  const { pki, reverseTunnels, attempts, signal } = context
  if (status?.agent === undefined || signal.aborted) return
  const why = await probeAgent(name, status.agent, pki.caCertificate, signal)
  const { failures = 0, message } = attempts.get(name) ?? {}
  const probed = { where: agentAddress(status.agent), bootID: status.bootID, atMs: performance.now() }
  attempts.set(name, { ...probed, why, message, failures: why === undefined ? 0 : failures + 1 })
  if (why === undefined) reverseTunnels.direct.add(name)
  else reverseTunnels.direct.delete(name)
}

async function report(context: ProbeContext, machine: Machine): Promise<void> {
  const { registry, reverseTunnels, attempts, announced } = context
  const { name } = machine.metadata
  const attempt = attempts.get(name)
  if (attempt === undefined) return
  const own = conditionOf(announced ? `server ${announced}` : 'the server', attempt, reverseTunnels.has(name))
  const isNew = own.message !== attempt.message
  const isDue = ({ status }: Machine): boolean => {
    if (hasSameCondition(status?.conditions, own)) return false
    const otherServers = () => announcedServers(registry).filter((server) => server !== announced)
    return shouldReplace(findCondition(status?.conditions, REACHABLE), own, otherServers, isNew)
  }
  const change = (current: ApiObject): ApiObject => {
    const { status } = current as Machine
    if (!isDue(current as Machine)) return current
    return { ...current, status: { ...status, conditions: setCondition(status?.conditions, own, new Date()) } }
  }
  if (isDue(machine))
    await registry
      .update({ kind: Machine as Kind, namespace: undefined, name }, change, 'status')
      .catch(ignoreStatus(404))
  attempt.message = own.message
}

/** A server replaces another's report only with a worse one. `isNew`: this server's result has just changed. */
export function shouldReplace(
  stored: NewCondition | undefined,
  own: NewCondition,
  otherServers: () => readonly string[],
  isNew: boolean,
): boolean {
  if (severity(own) > severity(stored)) return true
  if (stored === undefined) return false
  const author = findReportingServer(stored.message)
  // A server of 0.2.0 does not name itself, and repeats its report every minute.
  return author === undefined ? isNew || otherServers().length === 0 : !otherServers().includes(author)
}

function conditionOf(server: string, { where, why }: Attempt, hasTunnel: boolean): NewCondition {
  const type = REACHABLE
  if (why === undefined) return { type, status: 'True', reason: direct, message: `${server} reaches ${where}` }
  const cause = `${server} cannot reach ${where} (${why})`
  if (hasTunnel)
    return { type, status: 'True', reason: tunneled, message: `${cause}, and uses a tunnel that the agent opened` }
  const message = `${cause}, and the agent has opened no tunnel to it, so logs and exec fail: check that the agent is newer than 0.2.0 and can reach that server, open the port to servers, or name another address with flotilla install agent --address HOST`
  return { type, status: 'False', reason: unreachable, message }
}

/** Returns the connection error, or undefined if the peer presents this machine's certificate. */
function probeAgent(
  name: string,
  { address, port }: { readonly address: string; readonly port: number },
  ca: string,
  signal: AbortSignal,
): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = connect({
      host: address,
      port,
      ca,
      servername: `machine-${name}`,
      timeout: scaledTimeout(TIMEOUT_MS),
    })
    const finish = (why: string | undefined) => {
      signal.removeEventListener('abort', stop)
      socket.destroy()
      resolve(why)
    }
    const stop = () => finish('stopped')
    signal.addEventListener('abort', stop, { once: true })
    socket.once('secureConnect', () => finish(undefined))
    socket.once('timeout', () => finish(`no answer within ${scaledTimeout(TIMEOUT_MS)} ms`))
    socket.on('error', ({ message }) => finish(message))
  })
}
