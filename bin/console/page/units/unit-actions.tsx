/** Unit actions. Each is a small patch or a subresource request. */

import { isMirror } from '../../../../crds/machine/mirror.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { isParent } from '../../../../crds/unit/unit-set.ts'
import type { Action } from '../components/actions.tsx'
import { PatchPreview } from '../components/patch-preview.tsx'
import { ReplicaInput } from '../components/replica-input.tsx'
import { patch } from '../data/api.ts'
import { KINDS } from '../kinds.ts'
import { remove } from '../objects/remove.ts'
import { restart, rollingRestartActions } from './restart.ts'

export const UNITS = '/apis/flotilla.dev/v1/units'

export function unitPath(name: string): string {
  return `${UNITS}/${encodeURIComponent(name)}`
}

/**
 * `placed` are a set's scheduled instances. A mirror unit is defined by a file on its machine, so it can only be
 * restarted.
 */
export function actionsOf(unit: Readonly<Unit>, placed: readonly string[]): readonly Action[] {
  const { name } = unit.metadata
  const instances = placed.length
  const singleRestart = unit.status?.machineName ? [restart(name)] : []
  if (isMirror(unit)) return singleRestart
  const isWanted = unit.spec.desiredState === 'launched'
  const restarts = isParent(unit) ? rollingRestartActions(unit, instances) : singleRestart
  return [
    ...(isWanted ? restarts : []),
    ...(unit.spec.replicas === undefined ? [] : [scale(unit)]),
    isWanted ? stop(unit, instances) : start(unit),
    remove(
      KINDS.unit,
      unit,
      `${isParent(unit) ? `All ${instances} instances are` : 'The unit is'} stopped and deleted.`,
    ),
  ]
}

function unitPermission(name: string): Action['permission'] {
  return { verb: 'patch', group: 'flotilla.dev', resource: 'units', name }
}

function start({ metadata: { name } }: Readonly<Unit>): Action {
  return desiredStateAction('launched', name, {
    title: 'Start',
    effect: 'The unit is started. If it has no machine yet, the scheduler assigns one.',
  })
}

function stop(unit: Readonly<Unit>, instances: number): Action {
  const what = isParent(unit) ? `All ${instances} instances are stopped` : 'The unit is stopped'
  return desiredStateAction('loaded', unit.metadata.name, {
    title: 'Stop',
    effect: `${what} until started again. Scheduling does not change.`,
    isDangerous: true,
  })
}

function desiredStateAction(
  desiredState: Unit['spec']['desiredState'],
  name: string,
  { effect, ...action }: Pick<Action, 'title' | 'effect' | 'isDangerous'>,
): Action {
  const [path, change] = [unitPath(name), { spec: { desiredState } }]
  return {
    ...action,
    targetName: name,
    permission: unitPermission(name),
    effect: (
      <>
        <p>{effect}</p>
        <PatchPreview path={path} change={change} />
      </>
    ),
    run: () => patch(path, change),
  }
}

function scale({ metadata: { name }, spec: { replicas = 0 } }: Readonly<Unit>): Action {
  const desired = { replicas }
  return {
    title: 'Scale',
    targetName: name,
    effect: <ReplicaInput path={unitPath(name)} desired={desired} now={replicas} />,
    permission: unitPermission(name),
    run: () => patch(unitPath(name), { spec: { replicas: desired.replicas } }),
  }
}
