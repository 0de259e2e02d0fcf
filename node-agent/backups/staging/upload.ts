/** Uploads staged trees under the paths of their sources, and checks that restic read every copy and no placeholder. */
import { mkdir } from 'node:fs/promises'
import { run } from '../../../lib/os/command.ts'
import type { FirstPass } from '../first-pass.ts'
import type { Job, Member } from '../job.ts'
import { type OpenPass, openPass, type Pass, type PassResult, parentOptions, runPass } from '../pass.ts'
import type { Entry } from './listing.ts'
import { MismatchError, type Stage } from './stage.ts'

/** As a slave, the namespace does not keep alive the mounts that the host removes. */
const NEW_NAMESPACE = ['--mount', '--propagation', 'slave']
const BIND_AND_RUN = 'while [ "$1" != -- ]; do mount -n --bind "$1" "$2" || exit; shift 2; done; shift; exec "$@"'

export async function checkCanMount(signal: AbortSignal): Promise<void> {
  const { code } = await run('unshare', [...NEW_NAMESPACE, 'true'], { signal })
  if (code !== 0) throw new Error('the agent cannot create a mount namespace; run it as root')
}

/** The upload of one member. */
export class Upload {
  readonly member: Member
  readonly #job: Job
  readonly #stages: readonly Stage[]
  readonly #firstPass: FirstPass | undefined
  #opened: OpenPass | undefined

  constructor(job: Job, member: Member, stages: readonly Stage[], firstPass: FirstPass | undefined) {
    this.member = member
    this.#job = job
    this.#stages = stages
    this.#firstPass = firstPass
  }

  /** Optional. Lets restic open the repository while the trees are staged. */
  async open(): Promise<void> {
    for (const { tree } of this.#stages) await mkdir(tree, { recursive: true })
    this.#openFinalPass(this.#firstPass?.snapshotID)
  }

  /** After the thaw. */
  async run(): Promise<PassResult> {
    const { signal } = this.#job
    const firstPass = this.#firstPass
    const copies = this.#stages.flatMap((stage) => stage.changedFiles)
    let placeholders = 0
    for (const stage of this.#stages) placeholders += await stage.addPlaceholders(signal)

    let parentID = firstPass?.snapshotID
    // restic skips a copy that has the size and mtime of the file in the parent. A parent without those files prevents it.
    if (firstPass && !copies.every((file) => wasWrittenAfter(file, firstPass.endMs))) {
      await this.close()
      parentID = placeholders > 0 ? await this.#savePlaceholders(firstPass, placeholders) : undefined
    }
    const finalPass = this.#opened ?? this.#openFinalPass(parentID)
    for (const stage of this.#stages) await stage.complete(signal)
    const result = await finalPass.run()
    checkCounts(result, copies.length, placeholders)
    return result
  }

  /** Must be called before the trees are removed. */
  async close(): Promise<void> {
    await this.#opened?.close()
    this.#opened = undefined
  }

  async #savePlaceholders({ snapshotID }: FirstPass, placeholders: number): Promise<string> {
    const result = await runPass(this.#job, this.member, this.#describePass('Placeholders', snapshotID))
    checkCounts(result, 0, placeholders)
    return result.snapshotID
  }

  #openFinalPass(parentID: string | undefined): OpenPass {
    this.#opened = openPass(this.#job, this.member, this.#describePass('Freeze', parentID))
    return this.#opened
  }

  #describePass(kind: Pass['kind'], parentID: string | undefined): Pass {
    const mounts = this.#stages.flatMap(({ tree, source }) => [tree, source])
    const wrapper = ['unshare', ...NEW_NAMESPACE, 'sh', '-c', BIND_AND_RUN, 'bind', ...mounts, '--']
    return { kind, step: 'uploading', args: ['--ignore-inode', ...parentOptions(parentID)], wrapper }
  }
}

function checkCounts({ readFiles, unreadFiles }: PassResult, copies: number, placeholders: number): void {
  if (readFiles === copies && unreadFiles === placeholders) return
  throw new MismatchError(
    `restic read ${readFiles} files and skipped ${unreadFiles}, not ${copies} and ${placeholders}`,
  )
}

/** An application can set any mtime, but the ctime then differs from it. */
function wasWrittenAfter({ mtime, ctime }: Entry, timeMs: number): boolean {
  return mtime === ctime && Number(mtime) * 1_000 > timeMs + 1
}
