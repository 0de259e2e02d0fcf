/** Does the work that a host's stored phase calls for, and returns what it observed. Every step is safe to repeat. */

import { parseDurationMs } from '../../../crds/kind/duration.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import {
  currentStatus,
  type HostPhase,
  type HostStatus,
  hasFailed,
  isCanceled,
  type Upgrade,
} from '../../../crds/upgrade/upgrade.ts'
import type { CheckSettings } from '../../../lib/domain/update/health-gates.ts'
import type { CheckedHost } from '../../../lib/domain/upgrade/checks.ts'
import {
  checkEligibility,
  type Eligible,
  explainUnavailable,
  type Ineligible,
  mayRunPackage,
  NOT_PACKAGED,
  STORE_MIGRATION,
} from '../../../lib/domain/upgrade/eligibility.ts'
import type { Attempt, Facts } from '../../../lib/domain/upgrade/facts.ts'
import { type Hosts, isServer } from '../../../lib/domain/upgrade/hosts.ts'
import { ATTEMPT_PHASES } from '../../../lib/domain/upgrade/progress.ts'
import { errorMessage } from '../../../lib/util/errors.ts'

export interface HostCalls extends Pick<Hosts, 'inspect' | 'copy' | 'start' | 'readAttempt'> {
  readCheckSettings(host: CheckedHost, signal: AbortSignal): Promise<CheckSettings>
  findDownMember(signal: AbortSignal): Promise<string | undefined>
}

export interface HostTask {
  readonly upgrade: Readonly<Upgrade>
  readonly host: HostStatus
  /** Undefined if it was removed. */
  readonly machine: Readonly<Machine> | undefined
  readonly now: Date
  readonly signal: AbortSignal
}

export type HostChange = Pick<HostStatus, 'phase' | 'message' | 'hostname' | 'previousVersion'> & {
  readonly server?: boolean
}

const INELIGIBLE_PHASES: Readonly<Record<Ineligible['is'], HostPhase>> = {
  'up to date': 'UpToDate',
  'not packaged': 'Skipped',
  newer: 'Skipped',
  refused: 'Refused',
}

export function hasWork({ upgrade, host, machine }: Pick<HostTask, 'upgrade' | 'host' | 'machine'>): boolean {
  if (host.phase === 'Installing') return true
  if (machine === undefined || explainUnavailable(machine) !== undefined) return false
  if (host.phase === 'Unknown') return !isCanceled(upgrade)
  return (host.phase === 'Preparing' || host.phase === 'Waiting') && mayContinue(upgrade)
}

/** Requires `hasWork`. Resolves with undefined if there is nothing new, and rejects only if the signal aborts. */
export async function runHostStep(calls: HostCalls, task: HostTask): Promise<HostChange | undefined> {
  const { host, now, signal } = task
  const isPreparing = host.phase === 'Preparing' || host.phase === 'Waiting'
  let message = 'it is still installing'
  try {
    const change = isPreparing ? await prepare(calls, task) : await install(calls, task)
    if (change) return change
  } catch (error) {
    signal.throwIfAborted()
    message = errorMessage(error)
  }
  if (isPreparing) return { phase: 'Waiting', message: `cannot be inspected: ${message}` }
  // Errors are expected until the deadline, because the upgrade restarts the agent.
  const isOverdue = host.phase === 'Installing' && now.getTime() > Date.parse(host.deadline ?? '')
  return isOverdue ? { phase: 'Unknown', message } : undefined
}

export function applyHostChange(host: HostStatus, { message, ...change }: HostChange, now: Date): HostStatus {
  const { message: _message, deadline: _deadline, ...kept } = host
  const phaseTime = change.phase === host.phase ? host.phaseTime : now.toISOString()
  return { ...kept, ...change, phaseTime, ...(message && { message }) }
}

/** Inspects the host, and copies the package to it if it needs one. */
async function prepare(calls: HostCalls, { upgrade, host, machine, signal }: HostTask): Promise<HostChange> {
  if (machine && !mayRunPackage(machine)) return leaveOut(NOT_PACKAGED)
  const facts = await calls.inspect(host.name, upgrade.spec.version, signal)
  if (facts.isBusy) return { phase: 'Preparing', message: 'waiting for the upgrade that is in progress' }
  const identity = { server: isServer(facts), hostname: facts.hostname }
  const verdict = checkHost(facts, upgrade)
  if (verdict.is !== 'eligible') return { ...identity, ...leaveOut(verdict) }

  const target = { ...identity, previousVersion: verdict.installed.version }
  const copy = await calls.copy(host.name, verdict.package, listHolders(upgrade, host), signal)
  if (copy.state === 'stored') return { ...target, phase: 'Staged' }
  return { ...target, phase: copy.state === 'refused' ? 'Unchanged' : 'Waiting', message: copy.message }
}

/** A request has one attempt ID, which a host installs at most once. A rollback is therefore never retried. */
async function install(calls: HostCalls, task: HostTask): Promise<HostChange | undefined> {
  const { upgrade, host, machine, now, signal } = task
  const { metadata, spec, status } = upgrade
  const id = `${metadata.uid}-${status?.observedGeneration}`
  const attempt = await calls.readAttempt(host.name, id, signal)
  if (attempt) return readResult(attempt)

  const facts = await calls.inspect(host.name, spec.version, signal)
  // A previous leader's call may have arrived since the first query.
  if (facts.lastAttempt?.id === id) return readResult(facts.lastAttempt)
  if (facts.isBusy) return undefined
  if (host.phase === 'Unknown') return { phase: 'Unchanged', message: host.message }

  // Much time may have passed since the plan, if no controller was running.
  const isExpired = now.getTime() > Date.parse(host.deadline ?? '')
  if (isExpired) return { phase: 'Unchanged', message: 'the installation could not be started in time' }
  if (!mayContinue(upgrade)) return { phase: 'Staged' }
  if (host.server && (await calls.findDownMember(signal)) !== undefined) return { phase: 'Staged' }
  const verdict = checkHost(facts, upgrade)
  if (verdict.is !== 'eligible') return leaveOut(verdict)
  if (!facts.packages.includes(verdict.package.sha256)) return { phase: 'Preparing' }

  const soakMs = parseDurationMs(spec.soak)
  const timeoutMs = parseDurationMs(spec.healthTimeout)
  const settings = await calls.readCheckSettings({ machine, isServer: host.server, soakMs, timeoutMs }, signal)
  const request = { id, package: verdict.package, settings, canRollBack: !verdict.migratesStore }
  return readResult(await calls.start(host.name, request, signal))
}

function mayContinue(upgrade: Readonly<Upgrade>): boolean {
  const status = currentStatus(upgrade)
  return status !== undefined && !isCanceled(upgrade) && !status.hosts.some(hasFailed)
}

function checkHost(facts: Facts, { spec }: Readonly<Upgrade>): Eligible | Ineligible {
  const verdict = checkEligibility(facts, spec.packages)
  const needsConsent = verdict.is === 'eligible' && verdict.migratesStore && !spec.allowStoreMigration
  return needsConsent ? { is: 'refused', reason: STORE_MIGRATION } : verdict
}

function listHolders({ spec, status }: Readonly<Upgrade>, receiver: HostStatus): string[] {
  const withCopy = (status?.hosts ?? []).filter(({ phase }) => phase === 'Staged' || phase === 'Upgraded')
  const names = new Set([...spec.holders, ...withCopy.map(({ name }) => name)])
  names.delete(receiver.name)
  return [...names]
}

function leaveOut({ is, reason }: Ineligible): HostChange {
  return { phase: INELIGIBLE_PHASES[is], message: reason }
}

function readResult({ state, message }: Attempt): HostChange | undefined {
  return state === 'running' ? undefined : { phase: ATTEMPT_PHASES[state], message }
}
