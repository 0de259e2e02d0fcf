import * as z from 'zod'
import { json } from '../records/formats.ts'
import { openRecord } from '../records/store.ts'
import { hasRecord, readRecord } from './record.ts'

const Stored = z.object({
  /** Present if the machine was provisioned by a version that ignored cloud-init's keys and the platform's network. */
  earlier: z.object({ sha256: z.string(), hasBooted: z.boolean(), inactive: z.array(z.string()) }).optional(),
  /** Action → the instance, boot or value for which it was last done. */
  done: z.record(z.string(), z.string()),
})
type Stored = z.infer<typeof Stored>

const FORMAT = json(Stored, { indent: 2, endsWithNewline: true })

export class History {
  readonly #dataDir: string
  readonly #stored: Stored
  #saved: string | undefined

  private constructor(dataDir: string, stored: Stored, saved?: string) {
    this.#dataDir = dataDir
    this.#stored = stored
    this.#saved = saved
  }

  /** The history of a new machine. */
  static empty(dataDir: string): History {
    return new History(dataDir, { done: {} })
  }

  /** A record without a readable history means that the machine was provisioned earlier, so nothing runs again. */
  static async load(dataDir: string): Promise<History> {
    const stored = await openRecord(dataDir, 'cloudConfigHistory', FORMAT).read()
    if (stored) return new History(dataDir, stored, FORMAT.stringify(stored))
    if (!hasRecord(dataDir)) return History.empty(dataDir)
    const sha256 = (await readRecord(dataDir))?.sha256 ?? ''
    return new History(dataDir, { earlier: { sha256, hasBooted: false, inactive: [] }, done: {} })
  }

  /**
   * Returns a test for whether a directive stays inactive. The directives of the file that the earlier version applied,
   * and of whatever the next boot finds, become inactive. One that is added or edited later is applied.
   */
  inactiveTest({
    sha256,
    isBoot,
  }: {
    readonly sha256?: string
    readonly isBoot: boolean
  }): (digest: string) => boolean {
    const { earlier } = this.#stored
    if (earlier === undefined) return () => false
    const isEarlierFile = sha256 === earlier.sha256 || (isBoot && !earlier.hasBooted)
    return (digest) => {
      if (isEarlierFile && !earlier.inactive.includes(digest)) earlier.inactive.push(digest)
      return earlier.inactive.includes(digest)
    }
  }

  /** Call once the boot's directives have all passed through `inactiveTest`. */
  markBooted(): void {
    if (this.#stored.earlier) this.#stored.earlier.hasBooted = true
  }

  /** Without a `scope`, whether the action was ever done. */
  isDone(action: string, scope: string | undefined): boolean {
    const last = this.#stored.done[action]
    return last !== undefined && (scope === undefined || scope === last)
  }

  markDone(action: string, scope: string | undefined): Promise<void> {
    this.#stored.done[action] = scope ?? ''
    return this.save()
  }

  async save(): Promise<void> {
    const text = FORMAT.stringify(this.#stored)
    if (text === this.#saved) return
    await openRecord(this.#dataDir, 'cloudConfigHistory', FORMAT).write(this.#stored)
    this.#saved = text
  }
}
