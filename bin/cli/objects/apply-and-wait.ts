/** `flotilla apply --wait` and `--atomic`. */
import type { Manifest, ManifestError } from '../../../lib/domain/manifests/manifest-text.ts'
import type { ApplyCommandOptions } from '../../../lib/domain/operations/apply/apply.ts'
import { applyAndWait } from '../../../lib/domain/operations/rollout/apply-and-wait.ts'
import type { Session } from '../client/session.ts'
import { withInterruption } from '../terminal/io.ts'

export async function deployManifests(
  session: Session,
  items: readonly (Manifest | ManifestError)[],
  options: ApplyCommandOptions,
): Promise<void> {
  const manifests = items.filter((item) => 'object' in item)
  for (const item of items) if ('error' in item) session.out.note(`error: ${item.source}: ${item.error.message}`)
  if (manifests.length < items.length) throw new Error('nothing was applied')
  await withInterruption(session.io, (interrupted) => applyAndWait(session, manifests, options, interrupted))
}
