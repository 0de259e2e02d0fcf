/** Evaluates the policy's health gates after a new release boots. A machine that reaches no API server always fails. */
import { connect } from 'node:net'
import { durationOr } from '../../crds/kind/duration.ts'
import type { Condition } from '../../crds/kind/metadata.ts'
import { type HealthGate, UPDATE_DEFAULTS } from '../../crds/update-policy/update-policy.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { isActive, type ObservedUnit } from '../../lib/domain/agent-api/observed-unit.ts'
import type { TrialSettings, Workload } from '../../lib/domain/update/health-gates.ts'
import { run } from '../../lib/os/command.ts'
import { DeadlineError, withDeadline } from '../../lib/time/deadline.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { abbreviateList } from '../../lib/util/text.ts'
import { get } from '../pods/probes/http.ts'

export interface Health {
  /** Captures the baseline that the next boot is compared with. */
  captureBaseline(signal: AbortSignal): Promise<TrialSettings['before']>
  /** Returns the failing gate with the shortest timeout since boot, or undefined if all pass. */
  findFailure(
    terms: TrialSettings,
    signal: AbortSignal,
  ): Promise<{ readonly reason: string; readonly timeoutMs: number } | undefined>
  /** The last journal lines of this or the previous boot; '' if there are none. */
  journalTail(boot: 'this' | 'previous', signal: AbortSignal): Promise<string>
}

interface HealthOptions {
  readonly driver: {
    observe(names: readonly string[]): Promise<ReadonlyMap<string, Pick<ObservedUnit, 'activeState'>>>
  }
  readonly failedUnits: (signal: AbortSignal) => Promise<readonly string[]>
  /** The expected workloads, according to the disk cache. */
  readonly workloads: (signal: AbortSignal) => Promise<readonly Workload[]>
  /** The Machine's conditions. The first of each type is used. */
  readonly conditions: () => Promise<readonly Condition[]>
  /** Rejects unless an API server answers this machine. */
  readonly pingServer: (signal: AbortSignal) => Promise<void>
  /** The drained pods that the update controller expects back on this machine. */
  readonly awaitedPods: () => string | undefined
}

type Gate = HealthGate
type HealthCheck = (signal: AbortSignal) => Promise<string | undefined>

const CHECK_TIMEOUT_MS = 10_000
const LOG_LINES = 40
const MAX_LOG_CHARACTERS = 8_000

export function machineHealth(options: HealthOptions): Health {
  const { failedUnits, workloads, pingServer } = options
  const inTrial = { ...options, workloads: noticeRestarts(workloads) }
  return {
    captureBaseline: async (signal) => ({
      failedUnits: [...(await failedUnits(signal))],
      running: (await workloads(signal)).filter(({ isRunning }) => isRunning).map(({ name }) => name),
    }),
    findFailure: async ({ gates, before, timeoutMs = UPDATE_DEFAULTS.gateMs }, signal) => {
      // A release that is confirmed without a server could not be rolled back remotely.
      const unreachable = await runCheck('the server', async (cut) => void (await pingServer(cut)), signal)
      const answers = gates.map(async (gate) => {
        const subject = `the health gate ${JSON.stringify(gate)}`
        const reasons = await Promise.all(
          checksForGate(gate, before, inTrial).map((question) => runCheck(subject, question, signal)),
        )
        const reason = reasons.filter((one) => one !== undefined).join('; ')
        return reason === '' ? [] : [{ reason, timeoutMs: durationOr(gate.timeout, timeoutMs) }]
      })
      const ofServer = unreachable ? [{ reason: `no API server is reachable: ${unreachable}`, timeoutMs }] : []
      const failures = [...ofServer, ...(await Promise.all(answers)).flat()]
      return failures.toSorted((one, other) => one.timeoutMs - other.timeoutMs)[0]
    },
    journalTail: async (boot, signal) => {
      const args = [`--boot=${boot === 'this' ? 0 : -1}`, `--lines=${LOG_LINES}`, '--no-pager', '--quiet']
      // The machine may have no journal.
      const journalText = await run('journalctl', args, { signal }).catch(() => undefined)
      return journalText?.code === 0 ? journalText.stdout.slice(-MAX_LOG_CHARACTERS) : ''
    },
  }
}

/** Reports a workload as not running if it restarted since the previous call. */
function noticeRestarts(workloads: HealthOptions['workloads']): HealthOptions['workloads'] {
  let previous = new Map<string, Workload>()
  return async (signal) => {
    const current = await workloads(signal)
    const checked = current.map((one) => {
      const last = previous.get(one.name)
      return last?.isRunning && last.restarts !== one.restarts ? { ...one, isRunning: false } : one
    })
    previous = new Map(current.map((one) => [one.name, one]))
    return checked
  }
}

/** A check that throws or times out fails. */
async function runCheck(subject: string, question: HealthCheck, signal: AbortSignal): Promise<string | undefined> {
  try {
    return await withDeadline(signal, scaledTimeout(CHECK_TIMEOUT_MS), question)
  } catch (error) {
    signal.throwIfAborted()
    const { message } = error as Error
    return error instanceof DeadlineError ? `${subject} gave ${message}` : message
  }
}

/** Each check resolves with its failure message, or undefined. */
function checksForGate(gate: Gate, before: TrialSettings['before'], options: HealthOptions): HealthCheck[] {
  const { unit, condition, http, tcp, exec } = gate
  return [
    ...(unit === undefined ? [] : [() => unitGate(options, unit)]),
    ...(condition === undefined ? [] : [() => conditionGate(options, condition)]),
    ...(gate.noFailedUnits ? [(signal: AbortSignal) => failedUnitsGate(options, before, signal)] : []),
    ...(gate.workloadsBack ? [(signal: AbortSignal) => workloadsGate(options, before, signal)] : []),
    ...(http === undefined ? [] : [(signal: AbortSignal) => httpGate(http, signal)]),
    ...(tcp === undefined ? [] : [(signal: AbortSignal) => tcpGate(tcp.port, signal)]),
    ...(exec === undefined ? [] : [(signal: AbortSignal) => execGate(exec.command, signal)]),
  ]
}

async function unitGate({ driver }: HealthOptions, name: string): Promise<string | undefined> {
  const seen = (await driver.observe([name])).get(name)
  return seen && isActive(seen) ? undefined : `${name} is ${seen?.activeState ?? 'missing'}`
}

async function conditionGate({ conditions }: HealthOptions, type: string): Promise<string | undefined> {
  const { status, message } = findCondition(await conditions(), type) ?? {}
  return status === 'True' ? undefined : `the condition ${type} is not True${message ? `: ${message}` : ''}`
}

async function failedUnitsGate(
  { failedUnits }: HealthOptions,
  before: TrialSettings['before'],
  signal: AbortSignal,
): Promise<string | undefined> {
  const fresh = (await failedUnits(signal)).filter((name) => !before.failedUnits.includes(name))
  return fresh.length === 0 ? undefined : `failed: ${abbreviateList(fresh, MAX_LISTED)}`
}

async function workloadsGate(
  { workloads, awaitedPods }: HealthOptions,
  before: TrialSettings['before'],
  signal: AbortSignal,
): Promise<string | undefined> {
  const awaited = awaitedPods()
  if (awaited !== undefined) return `drained pods are not ready: ${awaited}`
  if (before.running.length === 0) return undefined
  const missing = (await workloads(signal)).filter(({ name, isRunning }) => !isRunning && before.running.includes(name))
  const names = missing.map(({ name }) => name)
  return names.length === 0 ? undefined : `not running again yet: ${abbreviateList(names, MAX_LISTED)}`
}

const MAX_LISTED = 5

async function httpGate({ port, path = '/' }: NonNullable<Gate['http']>, signal: AbortSignal) {
  const url = new URL(`http://127.0.0.1:${port}${path.startsWith('/') ? path : `/${path}`}`)
  const { isSuccess, message } = await get(url, [], CHECK_TIMEOUT_MS, signal)
  return isSuccess ? undefined : `${url.href}: ${message}`
}

function tcpGate(port: number, signal: AbortSignal): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = connect({ port, host: '127.0.0.1', signal })
    const settle = (answer: string | undefined): void => {
      socket.destroy()
      resolve(answer)
    }
    socket.once('connect', () => settle(undefined)).on('error', () => settle(`cannot connect to port ${port}`))
  })
}

async function execGate([file = '', ...args]: readonly string[], signal: AbortSignal): Promise<string | undefined> {
  const { code, stdout, stderr } = await run(file, args, { signal, timeoutMs: CHECK_TIMEOUT_MS })
  return code === 0 ? undefined : `${file} exited with status ${code}: ${(stderr || stdout).trim().slice(0, 200)}`
}
