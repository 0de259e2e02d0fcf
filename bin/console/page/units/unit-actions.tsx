/** Unit actions. Each is a small patch or a subresource request. */

import { type Signal, signal } from '@preact/signals'
import { isMirror } from '../../../../crds/machine/mirror.ts'
import { maxUnavailableOf } from '../../../../crds/unit/max-unavailable.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { isParent } from '../../../../crds/unit/unit-set.ts'
import type { Action } from '../components/actions.tsx'
import { PatchPreview } from '../components/patch-preview.tsx'
import { ReplicaInput } from '../components/replica-input.tsx'
import { patch } from '../data/api.ts'
import { KINDS } from '../kinds.ts'
import { remove } from '../objects/remove.ts'
import { restart, restartNow } from './restart.ts'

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
  if (isMirror(unit)) return unit.status?.machineName ? [restart(name)] : []
  const isWanted = unit.spec.desiredState === 'launched'
  const again = isParent(unit) ? restartSet(unit, placed) : unit.status?.machineName && restart(name)
  return [
    ...(isWanted && again ? [again] : []),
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

/**
 * Rolling restart of a set, like `flotilla restart`: respects maxUnavailable and stops at the first failure. `placed`
 * are the scheduled instances. Returns undefined if there are none, or if maxUnavailable is 0.
 */
function restartSet({ metadata: { name }, spec }: Readonly<Unit>, placed: readonly string[]): Action | undefined {
  const atOnce = maxUnavailableOf(spec.maxUnavailable, placed.length)
  if (atOnce === 0 || placed.length === 0) return undefined
  const done = signal(0)
  return {
    title: 'Restart',
    targetName: name,
    effect: <RestartProgress all={placed.length} atOnce={atOnce} done={done} />,
    permission: { verb: 'create', group: 'flotilla.dev', resource: 'units/action' },
    run: async () => {
      for (done.value = 0; done.value < placed.length; done.value += atOnce)
        await Promise.all(placed.slice(done.value, done.value + atOnce).map(restartNow))
    },
  }
}

function RestartProgress({
  all,
  atOnce,
  done,
}: {
  readonly all: number
  readonly atOnce: number
  readonly done: Signal<number>
}) {
  return (
    <>
      <p>
        The {all} instances are restarted in place, {atOnce === 1 ? 'one' : atOnce} at a time. Keep this page open. The
        restart stops if an instance fails to start.
      </p>
      <progress aria-label="Restarted" max={all} value={Math.min(done.value, all)} />
    </>
  )
}
