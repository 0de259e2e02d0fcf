import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { EMPTY_JOURNAL, type Journal } from '../../../../node-agent/update/journal.ts'
import type { Desired } from '../../../../node-agent/update/plan.ts'
import { evaluatePolicy } from '../../../../node-agent/update/rules.ts'
import { createUpdater, type UpdateReport, type Updater } from '../../../../node-agent/update/updater.ts'
import { FakeTwoSlots } from '../../../support/fakes/fake-update-engine.ts'
import { inputCount } from '../../../support/inputs/input-counts.ts'
import { type Random, seeded } from '../../../support/inputs/random.ts'

const test = suite('a power cut in the middle of an update')

const LIVES = inputCount(1_000)
/** An upper bound on the steps of a successful update. */
const POINTS = 45
const MOST_ROUNDS = 2_000
const NEW = { version: '2.0', url: 'http://images/2.0', sha256: 'b'.repeat(64) }

class PowerCut extends Error {}

/** A machine that updates from the old release to the new one and loses power once or twice. */
class Life {
  readonly machine = new FakeTwoSlots({ point: () => this.#point() })
  readonly #random: Random
  /** The behavior of the new release. */
  readonly #character: string
  #pointsLeft: number[]
  saved: Journal = EMPTY_JOURNAL
  news: UpdateReport | undefined
  cuts = 0
  #boots = 1
  #bootMs = 0
  #desired: Desired = NEW

  constructor(random: Random, character: string) {
    this.#random = random
    this.#character = character
    this.#pointsLeft = [random.below(POINTS), ...(random.chance(0.3) ? [random.below(POINTS)] : [])]
  }

  async untilOver(): Promise<void> {
    let updater = await this.#start()
    for (let rounds = 0; rounds < MOST_ROUNDS; rounds++) {
      assert.ok(this.machine.next.isWhole, 'there is a whole release to boot')
      try {
        if (await this.#round(updater)) return
      } catch (error) {
        if (!(error instanceof PowerCut)) throw error
        this.#reboot()
        updater = await this.#start()
      }
    }
    throw new Error(`no end: ${this.news?.phase}, ${this.news?.message}, ${JSON.stringify(this.saved)}`)
  }

  async #round(updater: Updater): Promise<boolean> {
    const wish = { desired: this.#desired, isRebootRequested: false, generation: 1 }
    const rules = async () => evaluatePolicy(undefined, new Date(0))
    const againMs = await updater.round(wish, rules, new AbortController().signal)
    this.#bootMs += againMs ?? 0
    const phase = this.news?.phase ?? 'Idle'
    if (againMs !== 0 && phase === 'Staged') assert.is(this.machine.next, this.machine.booted, 'what is staged waits')
    // The controller grants a reboot lock for the staged release. The grant may be stale (for an earlier boot) or
    // revoked.
    const isTime = phase === 'Staged' || (['Granted', 'Activating'].includes(phase) && this.#random.chance(0.2))
    const bootID = this.#random.chance(0.8) ? this.#bootID : 'boot-0'
    if (isTime) this.#desired = { ...NEW, allowReboot: this.#random.chance(0.6), bootID }
    return againMs === undefined && ['Confirmed', 'FellBack'].includes(this.news?.phase ?? '')
  }

  get #bootID(): string {
    return `boot-${this.#boots}`
  }

  get #isNew(): boolean {
    return this.machine.booted.version === NEW.version
  }

  #point(): void {
    const left = this.#pointsLeft[0]
    if (left === undefined) return
    if (left > 0) this.#pointsLeft[0] = left - 1
    else {
      this.#pointsLeft.shift()
      this.cuts++
      throw new PowerCut()
    }
  }

  #reboot(): void {
    do {
      this.machine.boot()
      assert.ok(this.machine.booted.isWhole, 'what is booted is whole')
      this.#boots++
      this.#bootMs = 0
    } while (this.#character === 'hangs' && this.#isNew)
  }

  #start(): Promise<Updater> {
    const save = async (journal: Journal): Promise<void> => {
      this.#point()
      this.saved = journal
      this.#point()
    }
    const illness = { reason: 'a unit has failed', timeoutMs: 5_000 }
    return createUpdater({
      engine: this.machine.engine,
      downloads: { fetch: async () => '/release', clear: async () => {} },
      health: {
        captureBaseline: async () => ({ failedUnits: [], running: [] }),
        findFailure: async () => (this.#character === 'is ill' && this.#isNew ? illness : undefined),
        journalTail: async () => 'the end',
      },
      rebooter: { findInhibitor: async () => undefined, reboot: async () => this.#goDown() },
      journal: { load: async () => this.saved, save },
      bootID: this.#bootID,
      now: () => new Date(0),
      bootMs: () => this.#bootMs,
      log: { info: () => {} },
      onReport: (news) => {
        const { progress, rejected } = news.journal
        if (news.phase === 'Confirmed')
          assert.is(progress.at, 'steady', 'it is over when others have their reboot lock')
        if (news.phase === 'FellBack') assert.is(rejected.length, 1, 'others hear at once what failed')
        this.news = news
      },
    })
  }

  #goDown(): void {
    const holdsLock = this.#desired.allowReboot && this.#desired.bootID === this.#bootID
    assert.ok(holdsLock || ['trial', 'returning'].includes(this.saved.progress.at), 'no reboot without a reboot lock')
    throw new PowerCut()
  }
}

const ENDS = [
  { character: 'is well', version: '2.0', phase: 'Confirmed', rejected: [] },
  { character: 'is ill', version: '1.0', phase: 'FellBack', rejected: ['2.0'] },
  { character: 'hangs', version: '1.0', phase: 'FellBack', rejected: ['2.0'] },
]

for (const { character, ...end } of ENDS) {
  test(`with a release that ${character} the machine ends with ${end.version}, wherever the power fails`, async () => {
    let cuts = 0
    for (let seed = 0; seed < LIVES / ENDS.length; seed++) {
      const life = new Life(seeded(seed), character)
      await life.untilOver().catch((cause: unknown) => {
        throw new Error(`seed ${seed}`, { cause })
      })
      const rejected = life.saved.rejected.map(({ version }) => version)
      assert.equal({ version: life.machine.booted.version, phase: life.news?.phase, rejected }, end, `seed ${seed}`)
      cuts += life.cuts
    }
    assert.ok(cuts > LIVES / 10, `the power has failed ${cuts} times`)
  })
}

test.run()
