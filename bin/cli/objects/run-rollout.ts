/** Hands a deployment to the server as a Rollout, and follows it. */

import { randomBytes } from 'node:crypto'
import type { Metadata } from '../../../crds/kind/kind.ts'
import type { ComposePlan } from '../../../crds/rollout/compose-plan.ts'
import type { Rollout, RolloutSpec } from '../../../crds/rollout/rollout.ts'
import { findStepErrors, MAX_PLAN_BYTES } from '../../../crds/rollout/steps.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { ROLLOUTS } from '../../../lib/client/resources.ts'
import { namespaceName } from '../../../lib/domain/compose/names.ts'
import type { Manifest } from '../../../lib/domain/manifests/manifest-text.ts'
import type { ApplyCommandOptions } from '../../../lib/domain/operations/apply/apply.ts'
import { describeFailure } from '../../../lib/domain/operations/client/failure.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { deadlineAfter } from '../../../lib/domain/operations/client/follow.ts'
import { createObject, type Draft, readObjectIfExists } from '../../../lib/domain/operations/client/objects.ts'
import { hasPermission, permissionFor } from '../../../lib/domain/operations/client/permissions.ts'
import { isObjectFormat } from '../../../lib/domain/operations/client/render.ts'
import { retryTransient } from '../../../lib/domain/operations/client/retry.ts'
import { isTransientError } from '../../../lib/domain/operations/client/watch.ts'
import { measurePlan } from '../../../lib/domain/rollouts/state.ts'
import type { Session } from '../client/session.ts'
import { followRollout, RolloutFailure } from './follow-rollout.ts'

export interface RolloutRequest {
  readonly manifests: readonly Manifest[]
  readonly options: ApplyCommandOptions
  readonly compose?: ComposePlan
  /** The Rollout is created in the first of these namespaces that accepts it. */
  readonly places: readonly (Pick<Metadata, 'ownerReferences'> & { readonly namespace: string })[]
}

/** Why the server cannot run the deployment. Nothing has changed then. */
export interface Obstacle {
  readonly reason: string
}

export type Handover = 'Succeeded' | 'Outdated' | Obstacle

const NAME_BYTES = 4
/** Long enough for a server to restart. */
const LOOKUP_TIMEOUT_MS = 60_000

const OLD_SERVER: Obstacle = { reason: 'the server is too old; run "flotilla upgrade"' }
const INTERRUPTED = { messages: ['interrupted', 'nothing was changed'], rejection: 'interrupted' }

export function warnOfLocalRun(
  { out }: Session,
  obstacle: Obstacle,
  { atomic }: Pick<ApplyCommandOptions, 'atomic'>,
): void {
  // An old server has never finished an apply, so that is no news.
  if (!atomic && obstacle === OLD_SERVER) return
  out.warn(`nothing ${atomic ? 'reverts' : 'finishes'} this apply if the command is killed, because ${obstacle.reason}`)
}

/** After any error but a `RolloutFailure`, the server has no Rollout. */
export async function runAsRollout(
  session: Session,
  request: RolloutRequest,
  interrupted: AbortSignal,
): Promise<Handover> {
  if (!(await hasFeature(session, 'Rollouts'))) return OLD_SERVER
  const spec = toSpec(session, request)
  const [violation] = findStepErrors(spec.steps)
  if (violation) return { reason: `it cannot be a Rollout: ${violation.message}` }
  if (measurePlan(spec) > MAX_PLAN_BYTES) return { reason: `it has more than ${MAX_PLAN_BYTES} bytes` }

  let reason = 'you may not create, patch and delete rollouts, and get rollouts/log'
  for (const place of request.places) {
    if (!(await mayFollow(session, place.namespace))) continue
    if (interrupted.aborted) throw new RolloutFailure(INTERRUPTED)
    const metadata = { ...place, name: `${spec.steps[0]?.name}-${randomBytes(NAME_BYTES).toString('hex')}` }
    const rollout = await createRollout(session, { metadata, spec }).catch((error: unknown) => {
      if (!isApiError(error, 400, 403, 404, 413, 422, 500)) throw error
      // A missing namespace explains less than the refusal in another one.
      if (error.code !== 404 || request.places.length === 1) reason = `its Rollout was refused: ${error.message}`
    })
    if (rollout === undefined) continue
    const outcome = await followRollout(session, rollout, interrupted).catch((error: unknown) => {
      if (error instanceof RolloutFailure) throw error
      throw new RolloutFailure({ messages: error === interrupted.reason ? [] : [describeFailure(error)] })
    })
    if (outcome !== 'Withdrawn') return outcome
    if (interrupted.aborted) throw new RolloutFailure(INTERRUPTED)
    return { reason: 'no controller has accepted its Rollout; see "flotilla status"' }
  }
  return { reason }
}

/** A failed request may have stored the Rollout, which then runs. It also outlasts Ctrl-C, which must cancel it. */
async function createRollout({ api }: Session, draft: Draft<Rollout> & Pick<Rollout, 'metadata'>): Promise<Rollout> {
  const { name, namespace } = draft.metadata
  try {
    return await createObject(api, ROLLOUTS, draft)
  } catch (error) {
    if (!isTransientError(error)) throw error
    const signal = new AbortController().signal
    const read = () => readObjectIfExists(api, ROLLOUTS, name, { namespace })
    const stored = await retryTransient(signal, read, { untilMs: deadlineAfter(LOOKUP_TIMEOUT_MS) }).catch(() => {
      const hint = `the server may still run the apply; check with: flotilla apply --attach ${name} -n ${namespace}`
      throw new RolloutFailure({ messages: [describeFailure(error), hint] })
    })
    if (stored === undefined) throw error
    return stored
  }
}

function toSpec({ api }: Session, { manifests, options, compose }: RolloutRequest): RolloutSpec {
  const { atomic, timeout, minReady, serverSide, forceConflicts, fieldManager, namespace, output } = options
  const command = {
    defaultNamespace: api.namespace,
    namespace,
    output: isObjectFormat(output) ? output : undefined,
    sources: manifests.map(({ source, duplicateFields }) => ({ name: source, duplicateFields: [...duplicateFields] })),
    compose,
  }
  const name = compose === undefined ? 'apply' : compose.isRollback ? 'rollback' : 'compose'
  return {
    steps: [{ name, apply: manifests.map(({ object }) => object) }],
    project: compose && namespaceName(compose.project),
    onFailure: atomic ? undefined : 'Keep',
    timeout,
    minReady,
    serverSide,
    forceConflicts,
    fieldManager,
    command,
  }
}

async function mayFollow(session: Session, namespace: string): Promise<boolean> {
  const permissions = [
    ...['patch', 'delete'].map((verb) => permissionFor(verb, ROLLOUTS, { namespace })),
    { ...permissionFor('get', ROLLOUTS, { namespace }), subresource: 'log' },
  ]
  const allowed = await Promise.all(permissions.map((permission) => hasPermission(session, permission)))
  return allowed.every(Boolean)
}
