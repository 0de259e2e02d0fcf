/** The plans of the controller and the agents together, for a release that fails on the second machine. */
import { isDeepStrictEqual } from 'node:util'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { UpdatePolicy } from '../../../../crds/update-policy/update-policy.ts'
import { wantsReboot } from '../../../../lib/domain/update/reboot-locks.ts'
import { EMPTY_JOURNAL, type Journal } from '../../../../node-agent/update/journal.ts'
import { evaluatePolicy } from '../../../../node-agent/update/rules.ts'
import { updateState, updateStatus } from '../../../../node-agent/update/status.ts'
import { createUpdater, type UpdateReport, type Updater } from '../../../../node-agent/update/updater.ts'
import { FakeTwoSlots } from '../../../support/fakes/fake-update-engine.ts'
import { Fleet, machineOf, policyOf } from './fleet.ts'

const test = suite('a release that fails on the second machine')

const NAMES = ['m1', 'm2', 'm3']
const RELEASE = { version: '2.0', url: 'http://images/2.0' }
const HOURS = 4
const POLL_INTERVAL_MS = 300_000
const { signal } = new AbortController()

class Reboot extends Error {}

/** A machine with two slots and the agent's own plan. */
class Agent {
  readonly #name: string
  readonly #fleet: Fleet
  readonly #isIll: () => boolean
  readonly #slots = new FakeTwoSlots()
  #journal: Journal = EMPTY_JOURNAL
  #boots = 1
  #updater: Promise<Updater>
  #news: UpdateReport | undefined

  constructor(name: string, fleet: Fleet, isIll: (name: string) => boolean) {
    this.#name = name
    this.#fleet = fleet
    this.#isIll = () => this.#slots.booted.version === RELEASE.version && isIll(name)
    this.#updater = this.#start()
  }

  get #bootID(): string {
    return `${this.#name}-${this.#boots}`
  }

  #start(): Promise<Updater> {
    const clock = this.#fleet
    return createUpdater({
      engine: this.#slots.engine,
      downloads: { fetch: async () => '/release', clear: async () => {} },
      health: {
        captureBaseline: async () => ({ failedUnits: [], running: [] }),
        findFailure: async () => (this.#isIll() ? { reason: 'a unit has failed', timeoutMs: 5_000 } : undefined),
        journalTail: async () => '',
      },
      rebooter: { findInhibitor: async () => undefined, reboot: () => Promise.reject(new Reboot()) },
      journal: {
        load: async () => this.#journal,
        save: async (journal) => {
          this.#journal = journal
        },
      },
      bootID: this.#bootID,
      now: () => clock.now,
      bootMs: () => clock.now.getTime(),
      log: { info: () => {} },
      onReport: (news) => {
        this.#news = news
      },
    })
  }

  /** Resolves with whether there is more to do at once. */
  async round(): Promise<boolean> {
    const machine = this.#fleet.machines.get(this.#name)
    const rules = async () => evaluatePolicy(this.#fleet.policy, this.#fleet.now)
    const isRebootRequested = machine !== undefined && wantsReboot(machine)
    const wish = { desired: machine?.spec?.desiredUpdate, isRebootRequested, generation: machine?.metadata.generation }
    try {
      const againMs = await (await this.#updater).round(wish, rules, signal)
      this.#say()
      return againMs === 0
    } catch (error) {
      if (!(error instanceof Reboot)) throw error
      this.#say()
      this.#slots.boot()
      this.#boots++
      this.#news = undefined
      this.#updater = this.#start()
      this.#say()
      return true
    }
  }

  #say(): void {
    const state =
      this.#news && updateState(this.#news, { engine: 'rauc', bootID: this.#bootID, unsupportedReason: undefined })
    this.#fleet.change(this.#name, (machine) => {
      const update = state ? updateStatus(machine.status?.update, state, this.#fleet.now) : machine.status?.update
      const reported = { ...(state && { updateSlots: state.slots }), ...(update && { update }), bootID: this.#bootID }
      const status = { ...machine.status, ...reported } as typeof machine.status
      return isDeepStrictEqual(status, machine.status) ? undefined : { ...machine, status }
    })
  }
}

/** Resolves with what each machine runs in the end, in the order in which they have tried the release. */
async function play(spec: Partial<UpdatePolicy['spec']>) {
  const fleet = new Fleet(
    [policyOf({ release: RELEASE, ...spec })],
    NAMES.map((name) => machineOf(name)),
  )
  const tried: string[] = []
  const isIll = (name: string): boolean => {
    if (!tried.includes(name)) tried.push(name)
    return tried[1] === name
  }
  const agents = NAMES.map((name) => new Agent(name, fleet, isIll))
  const end = fleet.now.getTime() + HOURS * 3_600_000
  while (fleet.now.getTime() < end) {
    let isBusy = fleet.control() > 0
    for (const name of NAMES) fleet.drain(name)
    for (const agent of agents) isBusy = (await agent.round()) || isBusy
    assert.ok(fleet.down.length <= 1, `${fleet.down} are down`)
    if (!isBusy) fleet.pass(POLL_INTERVAL_MS)
  }
  const { phase } = fleet.policy.status ?? {}
  return { phase, runs: tried.map((name) => fleet.machines.get(name)?.status?.update?.version) }
}

/** If only two machines are listed, the third never tried the release. */
const ROWS = [
  { action: 'halt', phase: 'Halted', runs: ['2.0', '1.0'] },
  { action: 'rollback', phase: 'RolledBack', runs: ['1.0', '1.0'] },
  { action: 'continue', phase: 'Incomplete', runs: ['2.0', '1.0', '2.0'] },
] as const

for (const { action, ...end } of ROWS)
  test(`${action}: the machines end up running ${end.runs.join(', ')}`, async () => {
    assert.equal(await play({ failureAction: action }), end)
  })

test('rollback: a machine past its probation keeps the release', async () => {
  const stages = [{ name: 'canary', machines: 1, pause: '2h' }, { name: 'all' }]
  const { runs } = await play({ failureAction: 'rollback', probation: '1h', stages })
  assert.equal(runs, ['2.0', '1.0'])
})

test.run()
