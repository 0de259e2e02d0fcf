/** `flotilla apply --wait` and `--atomic`. The server runs an atomic apply as a Rollout, if it can. */
import { parseDurationMs } from '../../../crds/kind/duration.ts'
import type { Metadata } from '../../../crds/kind/kind.ts'
import { findStepErrors, MAX_PLAN_BYTES } from '../../../crds/rollout/steps.ts'
import { ignoreApiError, isApiError } from '../../../lib/client/api-error.ts'
import { ROLLOUTS } from '../../../lib/client/resources.ts'
import type { Manifest, ManifestError } from '../../../lib/domain/manifests/manifest-text.ts'
import type { ApplyCommandOptions } from '../../../lib/domain/operations/apply/apply.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { createObject, deleteObject } from '../../../lib/domain/operations/client/objects.ts'
import { hasPermission, permissionFor } from '../../../lib/domain/operations/client/permissions.ts'
import { isObjectFormat } from '../../../lib/domain/operations/client/render.ts'
import { toJson } from '../../../lib/encoding/json.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import type { Session } from '../client/session.ts'
import { withInterruption } from '../terminal/io.ts'
import { followRollout } from './follow-rollout.ts'

/** The controllers may be down, busy, or of an earlier release than the server. */
const ACCEPT_TIMEOUT_MS = 5_000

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
  // The apply may create its own namespace.
  for (const namespace of new Set([ofObject ?? session.api.namespace, session.api.namespace, 'default'])) {
    if (!(await mayFollow(session, namespace))) continue
    // The request outlasts Ctrl-C, which must then cancel the Rollout.
    const draft = { metadata: { generateName: 'apply-', namespace }, spec }
    const rollout = await createObject(session.api, ROLLOUTS, draft).catch(ignoreApiError(403, 404))
    if (rollout === undefined) continue
    const withdraw = (elapsedMs: number) => withdrawIfOverdue(session, rollout.metadata, elapsedMs)
    const hasRun = await followRollout(session, rollout.metadata, { interrupted, withdraw })
    return hasRun ? undefined : 'no controller has accepted its Rollout; see "flotilla status"'
  }
  return 'you may not create and patch rollouts, and get rollouts/log'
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

/** A controller accepts a Rollout by changing it, so the precondition decides who runs the apply. */
async function withdrawIfOverdue({ api }: Session, created: Metadata, elapsedMs: number): Promise<boolean> {
  if (elapsedMs < scaledTimeout(ACCEPT_TIMEOUT_MS)) return false
  const { name, namespace, uid, resourceVersion } = created
  try {
    await deleteObject(api, ROLLOUTS, name, { namespace, preconditions: { uid, resourceVersion } })
    return true
  } catch (error) {
    if (isApiError(error, 404, 409)) return false
    throw error
  }
}
