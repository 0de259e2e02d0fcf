/** `flotilla apply --wait` and `--atomic`. The server runs an atomic apply as a Rollout, if it can. */

import { parseDurationMs } from '../../../crds/kind/duration.ts'
import type { Manifest, ManifestError } from '../../../lib/domain/manifests/manifest-text.ts'
import type { ApplyCommandOptions } from '../../../lib/domain/operations/apply/apply.ts'
import type { Session } from '../client/session.ts'
import { withInterruption } from '../terminal/io.ts'
import { runAsRollout, warnOfLocalRun } from './run-rollout.ts'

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
      const ofObject = manifests.find(({ object }) => object.metadata.namespace)?.object.metadata.namespace
      // The apply may create its own namespace.
      const namespaces = new Set([ofObject ?? session.api.namespace, session.api.namespace, 'default'])
      const places = [...namespaces].map((namespace) => ({ namespace }))
      const handover = await runAsRollout(session, { manifests, options, places }, interrupted)
      if (typeof handover === 'string') return
      warnOfLocalRun(session, handover, options)
    }
    const { applyAndWait } = await import('../../../lib/domain/operations/rollout/apply-and-wait.ts')
    await applyAndWait(session, [manifests], options, { interrupted })
  })
}
