/** Explains a unit's state: the first lifecycle step that has not completed, and who last changed the unit. */

import type { Rejection } from '../../../controllers/scheduler/rules/rule.ts'
import type { Diagnosis, MachineVerdict } from '../../../controllers/scheduler/simulate.ts'
import { age } from '../../../crds/kind/age.ts'
import type { Condition } from '../../../crds/kind/metadata.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { ignoredSettings } from '../../../crds/unit/ignored-settings.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { findAwaitedTrigger } from '../../../crds/unit/unit-conditions.ts'
import { isTemplate } from '../../../crds/unit/unit-name.ts'
import { isBoundByOwner, isParent } from '../../../crds/unit/unit-set.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import {
  hasDurableState,
  STATE_ROOT,
  stateDirectories,
  staysWithState,
} from '../../../lib/domain/backups/state-directories.ts'
import {
  findUnreadyMachine,
  parseIgnoredSettings,
  parseRefusal,
  parseSchedulingFailure,
} from '../../../lib/domain/diagnosis/message-compat.ts'
import type { Explanation } from '../../../lib/domain/diagnosis/report.ts'
import { explainUnitSet } from './unit-set.ts'

export interface UnitSnapshot {
  readonly unit: Readonly<Unit>
  /** Undefined if the unit is unscheduled or its machine does not exist. */
  readonly machine: Readonly<Machine> | undefined
  /** The caller may not read the machine. */
  readonly isMachineHidden?: boolean
  /** Per-machine scheduling results; only for an unscheduled unit. */
  readonly diagnosis?: Diagnosis | undefined
  readonly now: Date
}

type Step = (snapshot: UnitSnapshot) => Explanation | undefined

/** The checks, in lifecycle order. */
const STEPS: readonly Step[] = [deleted, inactive, parent, notPlaced, machineGone, machineNotReady, notClaimed, state]
/** How long the scheduler may take before its silence is reported. */
const SCHEDULER_GRACE_MS = 10_000

export function explainUnit(snapshot: UnitSnapshot): Explanation {
  for (const step of STEPS) {
    const found = step(snapshot)
    if (found) return withIgnoredSettings(withStateLocation(found, snapshot.unit), snapshot.unit)
  }
  return { verdict: 'its agent has not reported yet', tone: 'warn', because: [], next: [watchCommand(snapshot)] }
}

function withStateLocation(explanation: Explanation, unit: Readonly<Unit>): Explanation {
  const paths = stateDirectories(unit).map((name) => `${STATE_ROOT}/${name}`)
  if (!hasDurableState(unit) || isBoundByOwner(unit)) return explanation
  const machineName = unit.status?.state?.machineName
  const state = `its state (${paths.join(', ')})`
  const note = staysWithState(unit)
    ? `it starts only with ${state}${machineName ? ` on ${machineName}` : ''}; "flotilla volume move" moves both`
    : `${state} stays behind if a plain drain or a failover changes its machine; to prevent that, set "failover: none"`
  return { ...explanation, because: [...explanation.because, note] }
}

function deleted({ unit }: UnitSnapshot): Explanation | undefined {
  const { deletionTimestamp, finalizers = [] } = unit.metadata
  if (!deletionTimestamp) return undefined
  const because = finalizers.map((finalizer) => `held by the finalizer ${finalizer}`)
  return { verdict: `is being deleted since ${deletionTimestamp}`, tone: 'warn', because, next: [] }
}

function inactive({ unit }: UnitSnapshot): Explanation | undefined {
  const { name } = unit.metadata
  if (unit.spec.desiredState !== 'inactive' || unit.status?.machineName) return undefined
  if (isTemplate(unit.spec.unitName ?? name))
    return {
      verdict: 'does not run: it is a template',
      tone: 'warn',
      because: ['templates are only instantiated, never started'],
      next: [`give it spec.replicas, or apply instances such as ${name.replace('@.', '@1.')}`],
    }
  return {
    verdict: 'does not run: it is set to inactive',
    tone: 'warn',
    because: ['spec.desiredState is inactive'],
    next: ['set spec.desiredState to launched and apply it'],
  }
}

function parent({ unit }: UnitSnapshot): Explanation | undefined {
  return isParent(unit) ? explainUnitSet(unit) : undefined
}

function findScheduledCondition(unit: Readonly<Unit>): Condition | undefined {
  return findCondition(unit.status?.conditions, 'Scheduled')
}

function notPlaced(snapshot: UnitSnapshot): Explanation | undefined {
  const { unit, now } = snapshot
  if (unit.spec.machineName) return undefined
  const scheduled = findScheduledCondition(unit)
  const verdict = 'does not run: it is not scheduled'
  const summary = snapshot.diagnosis && summarizeDiagnosis(snapshot.diagnosis)
  if (summary && (scheduled || summary.isRefused))
    return { verdict, tone: 'bad', because: summary.because, next: summary.next }
  if (scheduled?.status === 'False')
    return { verdict, tone: 'bad', because: splitReasons(scheduled.message), next: nextForPlacement(scheduled) }
  if (olderThan(unit.metadata.creationTimestamp, now, SCHEDULER_GRACE_MS))
    return {
      verdict,
      tone: 'bad',
      because: ['the scheduler has reported no status for it'],
      next: ['check that the controllers are running ("systemctl status flotilla-controllers" on a server)'],
    }
  return { verdict, tone: 'warn', because: ['the scheduler has not processed it yet'], next: [watchCommand(snapshot)] }
}

function nextForPlacement({ reason, message }: Condition): string[] {
  if (reason === 'NoMachines')
    return ['start an agent: "flotilla token create" prints the command that joins a machine']
  const machine = findUnreadyMachine(message)
  return machine === undefined ? ['flotilla get machines -o wide'] : [`flotilla why machine/${machine}`]
}

function machineGone({ unit, machine, isMachineHidden }: UnitSnapshot): Explanation | undefined {
  const { machineName } = unit.spec
  if (!machineName || machine || isMachineHidden) return undefined
  return {
    verdict: `does not run: its machine ${machineName} does not exist`,
    tone: 'bad',
    because: [`spec.machineName is ${machineName}, and no Machine has that name`],
    next: [
      'flotilla get machines',
      'to have the scheduler choose one:',
      `  kubectl patch unit ${unit.metadata.name} --type=merge -p '{"spec":{"machineName":""}}'`,
    ],
  }
}

function machineNotReady({ unit, machine }: UnitSnapshot): Explanation | undefined {
  const ready = findCondition(machine?.status?.conditions, 'Ready')
  if (!machine || ready?.status === 'True') return undefined
  const { name } = machine.metadata
  return {
    verdict: `is in an unknown state: its machine ${name} is not ready`,
    tone: 'bad',
    because: [
      ready ? `${ready.reason}: ${ready.message}` : `the agent of ${name} has not reported yet`,
      `its failover is ${unit.spec.failover}: ${FAILOVER[unit.spec.failover]}`,
    ],
    next: [`flotilla why machine/${name}`],
  }
}

const FAILOVER: Readonly<Record<Unit['spec']['failover'], string>> = {
  reschedule: 'it is started elsewhere once the machine is considered lost',
  exclusive: 'it is moved only where it can never run twice',
  none: 'it stays with its machine',
}

function notClaimed(snapshot: UnitSnapshot): Explanation | undefined {
  const { unit } = snapshot
  const { machineName: wanted } = unit.spec
  const holder = unit.status?.machineName
  if (holder === wanted) return undefined
  const because = holder
    ? [`${holder} still holds it and has to stop it first`]
    : [`it is scheduled to ${wanted}, whose agent has not claimed it yet`]
  return {
    verdict: `does not run yet: it is moving to ${wanted}`,
    tone: 'warn',
    because,
    next: [watchCommand(snapshot)],
  }
}

function state(snapshot: UnitSnapshot): Explanation | undefined {
  const { unit } = snapshot
  const active = findCondition(unit.status?.conditions, 'Active')
  if (!active) return undefined
  const where = unit.status?.machineName ?? unit.spec.machineName
  const trigger = findAwaitedTrigger(unit.status)
  if (trigger)
    return {
      verdict: `is waiting for ${trigger} on ${where}`,
      tone: 'good',
      because: describeSystemdState(unit),
      next: [],
    }
  const because = [
    `${active.reason}: ${active.message}`,
    ...describeSystemdState(unit),
    ...describeChanges(unit, snapshot.now),
  ]
  const kind = VERDICTS[active.reason] ?? { tone: active.status === 'True' ? 'good' : 'bad', text: 'does not run' }
  return { verdict: `${kind.text} on ${where}`, tone: kind.tone, because, next: nextFor(active.reason, snapshot) }
}

const VERDICTS: Readonly<Record<string, { readonly tone: Explanation['tone']; readonly text: string }>> = {
  Running: { tone: 'good', text: 'runs' },
  Completed: { tone: 'good', text: 'has completed' },
  Exited: { tone: 'warn', text: 'has exited' },
  Skipped: { tone: 'warn', text: 'was skipped' },
  Starting: { tone: 'warn', text: 'is being started' },
  Failed: { tone: 'bad', text: 'has failed' },
  Refused: { tone: 'bad', text: 'was refused by systemd' },
  Stopped: { tone: 'warn', text: 'is stopped' },
  StateMissing: { tone: 'bad', text: 'is waiting for its state' },
  NotSupported: { tone: 'bad', text: 'requires an unsupported feature' },
}

function describeSystemdState({ status }: Readonly<Unit>): string[] {
  const { loadState, activeState, subState, result, restarts = 0, exitStatus = 0 } = status?.systemd ?? {}
  if (activeState === undefined) return []
  const words = [`systemd: ${loadState}, ${activeState} (${subState})`]
  if (result && result !== 'success') words.push(`result ${result}`)
  if (exitStatus > 0) words.push(`exit status ${exitStatus}`)
  if (restarts > 0) words.push(`${restarts} automatic restart${restarts > 1 ? 's' : ''}`)
  return [words.join(', ')]
}

function nextFor(reason: string, { unit }: UnitSnapshot): string[] {
  const { name } = unit.metadata
  const machine = unit.status?.machineName ?? unit.spec.machineName
  switch (reason) {
    case 'Failed':
      return [`flotilla journal ${name} -n 50`, `flotilla get unit ${name} -o yaml`]
    case 'Starting':
      return [`flotilla journal -f ${name}`]
    case 'Refused':
      return [...afterRefusal(unit), `flotilla get unit ${name} -o yaml`]
    case 'NotSupported':
      return ['remove the unsupported option, or run the unit on a machine with systemd']
    case 'Skipped':
      return [`satisfy the condition on ${machine}, or remove it from spec.content; then: flotilla start ${name}`]
    case 'Exited':
      return [
        `flotilla journal ${name} -n 50`,
        `to start it again: flotilla start ${name}`,
        'in spec.content, set Type=oneshot for a task that exits, or Restart=always to keep it running',
      ]
    case 'ConfigMissing':
      return [
        'create the missing ConfigMap, Secret or key in the namespace default; the unit then starts automatically',
      ]
    case 'Stopped':
      return [`flotilla start ${name}`]
    default:
      return []
  }
}

/** Chooses a remedy by the cause, since the unit's content is not always at fault. */
function afterRefusal(unit: Readonly<Unit>): string[] {
  const { name } = unit.metadata
  const machine = unit.status?.machineName
  const { message = '' } = findCondition(unit.status?.conditions, 'Active') ?? {}
  const refusal = parseRefusal(message)
  switch (refusal.cause) {
    case 'NameConflict':
      return [`delete one of the two: flotilla delete unit ${refusal.unit}, or flotilla delete unit ${name}`]
    case 'MissingDependency':
      return [
        `put MachineOf=${refusal.unit} under [X-Fleet] in spec.content, and apply ${refusal.unit} too if the fleet does not have it`,
      ]
    case 'Masked':
      return [`flotilla exec ${machine} -- systemctl unmask ${unit.spec.unitName ?? name}`]
    case 'DiskFull':
      return [`free disk space on ${machine}: flotilla exec ${machine} -- df -h`]
    case 'ShadowedByFile':
      return [`apply it under another name, or remove that file from ${machine}`]
    case 'NotVerified':
      return [`no action needed: ${machine} retries automatically`]
    case 'InvalidContent':
      return ['fix the reported error in spec.content and apply it again']
  }
}

function withIgnoredSettings(explanation: Explanation, unit: Readonly<Unit>): Explanation {
  const support = findCondition(unit.status?.conditions, 'PlacementSupported')
  const notActedOn = support?.status === 'False' ? [support.message] : []
  const because = [...explanation.because, ...notActedOn, ...ignoredIn(unit).map((line) => `ignored: ${line}`)]
  return { ...explanation, because: [...new Set(because)] }
}

/** Prefers the machine's own report if it covers the current generation. */
function ignoredIn({ metadata, spec, status }: Readonly<Unit>): readonly string[] {
  const contentCondition = findCondition(status?.conditions, 'ContentUnderstood')
  if (contentCondition?.observedGeneration === metadata.generation && contentCondition !== undefined)
    return contentCondition.status === 'False' ? parseIgnoredSettings(contentCondition.message) : []
  return ignoredSettings(spec.unitName ?? metadata.name, spec.content)
}

function watchCommand({ unit }: UnitSnapshot): string {
  return `flotilla watch unit/${unit.metadata.name}`
}

function olderThan(timestamp: string | null | undefined, now: Date, ageMs: number): boolean {
  return now.getTime() - Date.parse(timestamp ?? '') > ageMs
}

interface DiagnosisSummary {
  readonly isRefused: boolean
  readonly because: readonly string[]
  readonly next: readonly string[]
}

const MAX_SHOWN = 20

export function summarizeDiagnosis({ machines, smallest }: Diagnosis): DiagnosisSummary | undefined {
  if (machines.length === 0) return undefined
  const free = machines.filter(({ refusals }) => refusals.length === 0)
  const rest = machines.length - MAX_SHOWN
  return {
    isRefused: free.length === 0,
    because: [
      `${free.length} of ${machines.length} machines are available`,
      ...machines.slice(0, MAX_SHOWN).map(formatMachineVerdict),
      ...(rest > 0 ? [`  and ${rest} more: flotilla get machines -o wide`] : []),
    ],
    next: smallest
      ? [`the smallest change that would place it, on ${smallest.machine}:`, ...listFixes(smallest)]
      : [
          'a machine can take it: check that the controllers are running ("systemctl status flotilla-controllers" on a server)',
        ],
  }
}

function formatMachineVerdict({ machine, refusals }: MachineVerdict): string {
  return `  ${machine}: ${refusals.map(formatRefusal).join('; ') || 'can take it'}`
}

function formatRefusal({ reason, detail }: Rejection): string {
  return detail === undefined ? reason : `${reason} (${detail})`
}

function listFixes({ refusals }: MachineVerdict): string[] {
  return [...new Set(refusals.map(({ fix }) => `  ${fix}`))]
}

interface Entry {
  readonly manager: string
  readonly time: string
  readonly fields: Readonly<Record<string, unknown>>
}

/** The spec fields to report, with their descriptions. */
const REPORTED_FIELDS: Readonly<Record<string, string>> = {
  machineName: 'placed there',
  content: 'content set',
  desiredState: 'desiredState set',
}

/** Recent changes come from managedFields, which outlive Events. */
function describeChanges({ metadata, status }: Readonly<Unit>, now: Date): string[] {
  const entries = (metadata.managedFields ?? []).flatMap(parseEntry)
  const revision = status?.hash ? [`revision ${status.hash.slice(0, 7)}, generation ${metadata.generation ?? 1}`] : []
  return [
    ...revision,
    ...Object.entries(REPORTED_FIELDS).flatMap(([field, words]) => {
      const newest = entries
        .filter(({ fields }) => `f:${field}` in fields)
        .toSorted(byTime)
        .at(-1)
      return newest ? [`${words} by ${newest.manager}, ${age(newest.time, now)} ago`] : []
    }),
  ]
}

function byTime(a: Entry, b: Entry): number {
  return a.time < b.time ? -1 : 1
}

function parseEntry(entry: unknown): Entry[] {
  const { manager, time, subresource, fieldsV1 } = (entry ?? {}) as Readonly<Record<string, unknown>>
  const fields = (fieldsV1 as Readonly<Record<string, unknown>> | undefined)?.['f:spec']
  if (typeof manager !== 'string' || typeof time !== 'string' || typeof fields !== 'object' || fields === null)
    return []
  return subresource ? [] : [{ manager, time, fields: fields as Readonly<Record<string, unknown>> }]
}

/** A headline and one line per machine. */
function splitReasons(message: string): string[] {
  const { headline, rejections } = parseSchedulingFailure(message)
  return [headline, ...rejections.map((rejection) => `  ${rejection}`)]
}
