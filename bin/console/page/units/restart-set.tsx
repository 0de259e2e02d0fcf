/** Rolling restart of a set, like `flotilla restart`: respects maxUnavailable and stops at the first failure. */
import { type Signal, signal } from '@preact/signals'
import { maxUnavailableOf } from '../../../../crds/unit/max-unavailable.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import type { Action } from '../components/actions.tsx'
import { restartNow } from './restart.ts'

/** `placed` are the scheduled instances. Returns undefined if there are none, or if maxUnavailable is 0. */
export function restartSet(
  { metadata: { name }, spec }: Readonly<Unit>,
  placed: readonly string[],
): Action | undefined {
  const atOnce = maxUnavailableOf(spec.maxUnavailable, placed.length)
  if (atOnce === 0 || placed.length === 0) return undefined
  const done = signal(0)
  return {
    title: 'Restart',
    of: name,
    effect: <RestartProgress all={placed.length} atOnce={atOnce} done={done} />,
    wish: { verb: 'create', group: 'flotilla.dev', resource: 'units/action' },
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
