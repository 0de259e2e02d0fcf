/** Uploads staged trees under the paths of their sources, and checks that restic read every copy and no placeholder. */
import { run } from '../../../lib/os/command.ts'
import type { FirstPass } from '../first-pass.ts'
import type { Job, Member } from '../job.ts'
import { type PassResult, parentOptions, runPass } from '../pass.ts'
import type { Entry } from './listing.ts'
import { MismatchError, type Stage } from './stage.ts'

/** As a slave, the namespace does not keep alive the mounts that the host removes. */
const NEW_NAMESPACE = ['--mount', '--propagation', 'slave']
const BIND_AND_RUN = 'while [ "$1" != -- ]; do mount -n --bind "$1" "$2" || exit; shift 2; done; shift; exec "$@"'

export async function checkCanMount(signal: AbortSignal): Promise<void> {
  const { code } = await run('unshare', [...NEW_NAMESPACE, 'true'], { signal })
  if (code !== 0) throw new Error('the agent cannot create a mount namespace; run it as root')
}

export async function uploadStages(
  job: Job,
  member: Member,
  stages: readonly Stage[],
  firstPass: FirstPass | undefined,
): Promise<PassResult> {
  const mounts = stages.flatMap(({ tree, source }) => [tree, source])
  const wrapper = ['unshare', ...NEW_NAMESPACE, 'sh', '-c', BIND_AND_RUN, 'bind', ...mounts, '--']
  const copies = stages.flatMap((stage) => stage.changedFiles)
  let placeholders = 0
  for (const stage of stages) placeholders += await stage.addPlaceholders(job.signal)

  let parentID = placeholders > 0 ? firstPass?.snapshotID : undefined
  const upload = async (kind: 'Placeholders' | 'Freeze', expectedReads: number): Promise<PassResult> => {
    const args = ['--ignore-inode', ...parentOptions(parentID)]
    const result = await runPass(job, member, { kind, step: 'uploading', args, wrapper })
    if (result.readFiles === expectedReads && result.unreadFiles === placeholders) return result
    throw new MismatchError(
      `restic read ${result.readFiles} files and skipped ${result.unreadFiles}, not ${expectedReads} and ${placeholders}`,
    )
  }
  // restic skips a copy that has the size and mtime of the file in the parent. A parent without those files prevents it.
  if (firstPass && placeholders > 0 && !copies.every((file) => wasWrittenAfter(file, firstPass.endMs)))
    parentID = (await upload('Placeholders', 0)).snapshotID
  for (const stage of stages) await stage.complete(job.signal)
  return await upload('Freeze', copies.length)
}

/** An application can set any mtime, but the ctime then differs from it. */
function wasWrittenAfter({ mtime, ctime }: Entry, timeMs: number): boolean {
  return mtime === ctime && Number(mtime) * 1_000 > timeMs + 1
}
