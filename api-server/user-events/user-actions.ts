/** Classifies a user's write by comparing the object before and after it. */

import { Machine, Unit } from '../../crds/index.ts'
import { EVICT_FROM_ANNOTATION } from '../../crds/keys/machines.ts'
import type { ApiObject, Change, Kind } from '../../crds/kind/kind.ts'
import { isDraining } from '../../crds/machine/drain.ts'
import type { FieldDifference } from '../../lib/domain/history/field-differences.ts'
import { activeRequest } from '../../lib/domain/machines/drain-request.ts'
import { replicaFields } from '../registry/scale.ts'

/** The Event's reason, and the verb of its message. */
export interface UserAction {
  readonly reason: string
  readonly verb: string
}

const CREATED: UserAction = { reason: 'Created', verb: 'created' }
const DELETED: UserAction = { reason: 'Deleted', verb: 'deleted' }
const EDITED: UserAction = { reason: 'Edited', verb: 'edited' }

/** Returns undefined if the write changed nothing but bookkeeping fields. */
export function classifyChange(change: Change, differences: readonly FieldDifference[]): UserAction | undefined {
  const { before, after } = change
  if (before === undefined) return CREATED
  if (after === undefined) return before.metadata.deletionTimestamp === undefined ? DELETED : undefined
  if (differences.length === 0) return undefined
  return NAMED_ACTIONS.find(({ matches }) => matches(differences, { ...change, before, after })) ?? EDITED
}

interface Update extends Change {
  readonly before: ApiObject
  readonly after: ApiObject
}

interface NamedAction extends UserAction {
  readonly matches: (differences: readonly FieldDifference[], update: Update) => boolean
}

const EVICTED = `metadata.annotations.${EVICT_FROM_ANNOTATION}`
const RESTARTED_AT = 'spec.template.metadata.annotations.kubectl.kubernetes.io/restartedAt'
const PAUSES = ['spec.paused', 'spec.suspend']

/** Stop, start, removal, drain and cordon match regardless of other changes. The rest match only if nothing else changed. */
const NAMED_ACTIONS: readonly NamedAction[] = [
  { reason: 'Stopped', verb: 'stopped', matches: (all, { kind }) => kind.key === Unit.key && all.some(isStop) },
  { reason: 'Started', verb: 'started', matches: (all, { kind }) => kind.key === Unit.key && all.some(isStart) },
  { reason: 'RemovalRequested', verb: 'requested the removal of', matches: (_, update) => requests('remove', update) },
  { reason: 'Drained', verb: 'drained', matches: (_, update) => requests('moveVolumes', update) },
  { reason: 'Drained', verb: 'drained', matches: isDrain },
  { reason: 'Cordoned', verb: 'cordoned', matches: (all, { kind }) => isCordon(all, kind, true) },
  { reason: 'Uncordoned', verb: 'uncordoned', matches: (all, { kind }) => isCordon(all, kind, false) },
  { reason: 'Paused', verb: 'paused', matches: (all) => all.every((one) => PAUSES.includes(one.field) && one.after) },
  {
    reason: 'Resumed',
    verb: 'resumed',
    matches: (all) => all.every((one) => PAUSES.includes(one.field) && !one.after),
  },
  { reason: 'Restarted', verb: 'restarted', matches: (all) => all.every(({ field }) => field === RESTARTED_AT) },
  {
    reason: 'Scaled',
    verb: 'scaled',
    matches: (all, { kind }) => kind.scale !== undefined && all.every(({ field }) => field === replicasOf(kind)),
  },
]

const replicasOf = (kind: Kind) => replicaFields(kind).join('.')

const isStop = ({ field, before, after }: FieldDifference) =>
  field === 'spec.desiredState' && (after === 'inactive' || before === 'launched')
const isStart = ({ field, after }: FieldDifference) => field === 'spec.desiredState' && after === 'launched'

function requests(step: 'moveVolumes' | 'remove', { kind, before, after }: Update): boolean {
  const hasStep = (machine: ApiObject): boolean => activeRequest(machine as Machine)?.[step] === true
  return kind.key === Machine.key && hasStep(after) && !hasStep(before)
}

function isDrain(differences: readonly FieldDifference[], { kind, before, after }: Update): boolean {
  if (kind.key === Unit.key) return differences.some(({ field, after }) => field === EVICTED && after !== undefined)
  return kind.key === Machine.key && isDraining(after as Machine) && !isDraining(before as Machine)
}

const isCordon = (differences: readonly FieldDifference[], kind: Kind, isUnschedulable: boolean) =>
  kind.key === Machine.key &&
  differences.some(
    ({ field, before, after }) =>
      field === 'spec.unschedulable' && !before === isUnschedulable && !after !== isUnschedulable,
  )
