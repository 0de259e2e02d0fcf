/** Restarts a unit or the instances of a set in place, like `flotilla restart`. */

import type { Unit } from '../../../../crds/unit/unit.ts'
import type { ActionResponse } from '../../../../lib/domain/agent-api/observed-unit.ts'
import { maxUnavailableOf } from '../../../../lib/domain/workloads/max-unavailable.ts'
import {
  findUnfinishedRestart,
  isRestartAdvancing,
  type SetAction,
} from '../../../../lib/domain/workloads/unit-restart-request.ts'
import type { Action } from '../components/actions.tsx'
import { call } from '../data/api.ts'

/** Slightly longer than the agent's own timeout for stopping and starting a unit. */
const TIMEOUT_MS = 220_000
const PERMISSION = { verb: 'create', group: 'flotilla.dev', resource: 'units/action' } as const

export function restart(name: string): Action {
  return {
    title: 'Restart',
    targetName: name,
    effect: 'The unit is stopped and started again on the same machine.',
    permission: { ...PERMISSION, name },
    run: () => postAction(name, 'restart'),
  }
}

/** The actions that request and cancel a rolling restart. `instances` is the number of scheduled instances. */
export function rollingRestartActions(set: Readonly<Unit>, instances: number): Action[] {
  const { name } = set.metadata
  const atOnce = maxUnavailableOf(set.spec.maxUnavailable, instances)
  const common = { targetName: name, permission: PERMISSION }
  const actions: Action[] = []
  if (atOnce > 0 && instances > 0 && !isRestartAdvancing(set)) {
    const effect =
      `The ${instances} instances are restarted in place, ${atOnce === 1 ? 'one' : atOnce} at a time. ` +
      'The restart stops at an instance that does not become available. It continues if you close this page.'
    actions.push({ ...common, title: 'Restart', effect, run: () => postAction(name, 'restart') })
  }
  if (findUnfinishedRestart(set)) {
    const effect = 'The remaining instances keep running without a restart.'
    actions.push({ ...common, title: 'Cancel restart', effect, run: () => postAction(name, 'cancel-restart') })
  }
  return actions
}

/** Resolves when a single unit has started, or when the request for a set is recorded. */
async function postAction(name: string, action: SetAction): Promise<void> {
  const path = `/apis/flotilla.dev/v1/units/${encodeURIComponent(name)}/action?do=${action}`
  const { value } = await call<ActionResponse>('POST', path, { signal: AbortSignal.timeout(TIMEOUT_MS) })
  if (value.refused !== undefined) throw new Error(`${name}: ${value.refused}`)
}
