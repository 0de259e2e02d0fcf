/** `flotilla apply --wait` and `--atomic`. The server runs an atomic apply as a Rollout, if it can. */

import { randomBytes } from 'node:crypto'
import { parseDurationMs } from '../../../crds/kind/duration.ts'
import type { Rollout } from '../../../crds/rollout/rollout.ts'
import { findStepErrors, MAX_PLAN_BYTES } from '../../../crds/rollout/steps.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { ROLLOUTS } from '../../../lib/client/resources.ts'
import type { Manifest, ManifestError } from '../../../lib/domain/manifests/manifest-text.ts'
import type { ApplyCommandOptions } from '../../../lib/domain/operations/apply/apply.ts'
import { CommandFailure } from '../../../lib/domain/operations/client/command-failure.ts'
import { describeFailure } from '../../../lib/domain/operations/client/failure.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { deadlineAfter } from '../../../lib/domain/operations/client/follow.ts'
import { createObject, type Draft, readObjectIfExists } from '../../../lib/domain/operations/client/objects.ts'
import { hasPermission, permissionFor } from '../../../lib/domain/operations/client/permissions.ts'
import { isObjectFormat } from '../../../lib/domain/operations/client/render.ts'
import { retryTransient } from '../../../lib/domain/operations/client/retry.ts'
import { isTransientError } from '../../../lib/domain/operations/client/watch.ts'
import { toJson } from '../../../lib/encoding/json.ts'
import type { Session } from '../client/session.ts'
import { withInterruption } from '../terminal/io.ts'
import { followRollout } from './follow-rollout.ts'

const NAME_BYTES = 4
/** Long enough for a server to restart. */
const LOOKUP_TIMEOUT_MS = 60_000

export async function deployManifests(
  session: Session,
  items: readonly (Manifest | ManifestError)[],
  options: ApplyCommandOptions,
): Promise<void> {
  const manifests = items.filter((item) => 'object' in item)
  for (const item of items) if ('error' in item) session.out.note(`error: ${item.source}: ${item.error.message}`)
  if (manifests.length < items.length) throw new Error('nothing was applied')
  for (const duration of [options.timeout, options.minReady]) parseDurationMs(duration ?? '0')
  await withInterruption(session.io, async (interrupted) => {
    if (options.atomic) {
      const obstacle = await runOnServer(session, manifests, options, interrupted)
      if (obstacle === undefined) return
      session.out.warn(`nothing reverts this apply if the command is killed, because ${obstacle}`)
    }
    const { applyAndWait } = await import('../../../lib/domain/operations/rollout/apply-and-wait.ts')
    await applyAndWait(session, [manifests], options, { interrupted })
  })
}

/** Resolves with the reason if the server cannot run the apply. Nothing has changed then. */
async function runOnServer(
  session: Session,
  manifests: readonly Manifest[],
  options: ApplyCommandOptions,
  interrupted: AbortSignal,
): Promise<string | undefined> {
  if (!(await hasFeature(session, 'Rollouts'))) return 'the server is too old; run "flotilla upgrade"'
  const spec = toSpec(session, manifests, options)
  const [violation] = findStepErrors(spec.steps)
  if (violation) return `it cannot be a Rollout: ${violation.message}`
  if (Buffer.byteLength(toJson(spec.steps)) > MAX_PLAN_BYTES) return `it has more than ${MAX_PLAN_BYTES} bytes`

  const ofObject = manifests.find(({ object }) => object.metadata.namespace)?.object.metadata.namespace
  let refusal = 'you may not create, patch and delete rollouts, and get rollouts/log'
  // The apply may create its own namespace.
  for (const namespace of new Set([ofObject ?? session.api.namespace, session.api.namespace, 'default'])) {
    if (!(await mayFollow(session, namespace))) continue
    const metadata = { name: `apply-${randomBytes(NAME_BYTES).toString('hex')}`, namespace }
    const rollout = await createRollout(session, { metadata, spec }).catch((error: unknown) => {
      if (!isApiError(error, 400, 403, 404, 413, 422, 500)) throw error
      if (error.code !== 404) refusal = `its Rollout was refused: ${error.message}`
    })
    if (rollout === undefined) continue
    if (await followRollout(session, rollout.metadata, interrupted)) return undefined
    if (interrupted.aborted) throw new CommandFailure(['interrupted', 'nothing was changed'])
    return 'no controller has accepted its Rollout; see "flotilla status"'
  }
  return refusal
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
      throw new CommandFailure([describeFailure(error), hint])
    })
    if (stored === undefined) throw error
    return stored
  }
}

function toSpec({ api }: Session, manifests: readonly Manifest[], options: ApplyCommandOptions) {
  const { timeout, minReady, serverSide, forceConflicts, fieldManager, namespace, output } = options
  const command = {
    defaultNamespace: api.namespace,
    namespace,
    output: isObjectFormat(output) ? output : undefined,
    sources: manifests.map(({ source, duplicateFields }) => ({ name: source, duplicateFields: [...duplicateFields] })),
  }
  const steps = [{ name: 'apply', apply: manifests.map(({ object }) => object) }]
  return { steps, timeout, minReady, serverSide, forceConflicts, fieldManager, command }
}

async function mayFollow(session: Session, namespace: string): Promise<boolean> {
  const permissions = [
    ...['patch', 'delete'].map((verb) => permissionFor(verb, ROLLOUTS, { namespace })),
    { ...permissionFor('get', ROLLOUTS, { namespace }), subresource: 'log' },
  ]
  const allowed = await Promise.all(permissions.map((permission) => hasPermission(session, permission)))
  return allowed.every(Boolean)
}
