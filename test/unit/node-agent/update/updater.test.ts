import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { DownloadError } from '../../../../node-agent/update/download.ts'
import { EMPTY_JOURNAL, type Journal } from '../../../../node-agent/update/journal.ts'
import type { Desired } from '../../../../node-agent/update/plan.ts'
import { blockingRules, evaluatePolicy } from '../../../../node-agent/update/rules.ts'
import { createUpdater, type UpdateReport } from '../../../../node-agent/update/updater.ts'
import { FakeTwoSlots } from '../../../support/fakes/fake-update-engine.ts'

const test = suite('the update loop')

const NEW: Desired = { version: '2.0', url: 'http://images/2.0', sha256: 'b'.repeat(64) }
const MOST_ROUNDS = 100

/** A machine whose clocks, download failures and engine failures the test controls. */
async function machine(fails: { fetch?: DownloadError | undefined; refuses?: boolean; obstacle?: string } = {}) {
  const slots = new FakeTwoSlots({ refuses: () => (fails.refuses ? 'UnknownSigner' : undefined) })
  const clocks = { wallMs: 0, bootMs: 0 }
  const reported: UpdateReport[] = []
  let saved: Journal = EMPTY_JOURNAL
  const save = async (journal: Journal): Promise<void> => {
    saved = journal
  }
  let fetches = 0
  let polls = 0
  const findInhibitor = async (): Promise<string | undefined> => {
    polls++
    return fails.obstacle
  }
  const fetch = async (): Promise<string> => {
    fetches++
    if (fails.fetch) throw fails.fetch
    return '/2.0'
  }
  const updater = await createUpdater({
    engine: slots.engine,
    downloads: { fetch, clear: async () => {} },
    health: {
      captureBaseline: async () => ({ failedUnits: [], running: [] }),
      findFailure: async () => undefined,
      journalTail: async () => '',
    },
    rebooter: { findInhibitor, reboot: async () => {} },
    journal: { load: async () => saved, save },
    bootID: 'now',
    now: () => new Date(clocks.wallMs),
    bootMs: () => clocks.bootMs,
    log: { info: () => {} },
    onReport: (news) => reported.push(news),
  })
  const { signal } = new AbortController()
  return {
    clocks,
    fails,
    fetches: () => fetches,
    looks: () => polls,
    saved: () => saved,
    /** Runs the loop until it is idle. Resolves with the reported status and the requeue delay. */
    rest: async (desired: Desired | undefined, rules = evaluatePolicy(undefined, new Date(0))) => {
      for (let rounds = 0; rounds < MOST_ROUNDS; rounds++) {
        const againMs = await updater.round(
          { desired, isRebootRequested: false, generation: 1 },
          async () => rules,
          signal,
        )
        if (againMs !== 0) return { ...(reported.at(-1) as UpdateReport), againMs }
      }
      throw new Error('it never rests')
    },
  }
}

test('a failed download is reported and retried with backoff', async () => {
  const { rest, fails, clocks, fetches } = await machine({ fetch: new DownloadError('NotFound', 'there is no file') })
  const pauses: (number | undefined)[] = []
  for (let attempt = 0; attempt < 3; attempt++) {
    const { phase, message, againMs } = await rest(NEW)
    assert.equal([phase, message], ['Failed', 'NotFound: there is no file'])
    pauses.push(againMs)
    clocks.bootMs += againMs ?? 0
  }
  assert.equal(pauses, [5_000, 10_000, 20_000])
  fails.fetch = undefined
  assert.is((await rest(NEW)).phase, 'Staged')
  assert.is(fetches(), 4)
})

for (const reason of ['Unreachable', 'NotFound', 'WrongDigest'] as const)
  test(`a download that fails as ${reason} never causes a release to be rejected`, async () => {
    const { rest, clocks, fails, saved } = await machine({ fetch: new DownloadError(reason, 'failed') })
    for (let attempt = 0; attempt < 50; attempt++) clocks.bootMs += (await rest(NEW)).againMs ?? 0
    assert.equal(saved().rejected, [])
    fails.fetch = undefined
    assert.is((await rest(NEW)).phase, 'Staged')
  })

const RETRIES: Readonly<Record<string, readonly (Desired | undefined)[]>> = {
  'its URL is corrected': [{ ...NEW, url: 'http://images/right' }],
  'a setting changes': [{ ...NEW, allowDowngrade: true }],
  'a halted rollout continues': [undefined, NEW],
}
for (const [change, requests] of Object.entries(RETRIES))
  test(`a refused bundle is tried again when ${change}`, async () => {
    const { rest, fails, saved } = await machine({ refuses: true })
    assert.is((await rest(NEW)).phase, 'Blocked')
    fails.refuses = false
    for (const desired of requests) await rest(desired)
    assert.equal([saved().progress.at, saved().rejected], ['staged', []])
  })

test('a release that the engine refuses is not fetched again', async () => {
  const { rest, fetches } = await machine({ refuses: true })
  const { phase, message } = await rest(NEW)
  assert.is(phase, 'Blocked')
  assert.match(message, 'UnknownSigner')
  await rest(NEW)
  assert.is(fetches(), 1)
})

test('nothing starts while the policy cannot be read', async () => {
  const { rest, fetches } = await machine()
  const { phase, message } = await rest(NEW, blockingRules('the policy cannot be read'))
  assert.equal([phase, message, fetches()], ['Held', 'the policy cannot be read', 0])
})

test('users are checked and warned only when a reboot is imminent', async () => {
  const { rest, looks } = await machine({ obstacle: 'ann is logged in' })
  await rest(NEW)
  const grant = { ...NEW, allowReboot: true, bootID: 'now' }
  await rest(grant, { ...evaluatePolicy(undefined, new Date(0)), rebootForbiddenReason: 'the window is closed' })
  assert.is(looks(), 0)
  const { phase, message } = await rest(grant)
  assert.is(phase, 'Granted')
  assert.match(message, 'ann is logged in')
})

test('setting the clock back does not extend a reboot lock', async () => {
  const { rest, clocks } = await machine()
  await rest(NEW)
  const grant = { ...NEW, allowReboot: true, bootID: 'now', until: new Date(600_000).toISOString() }
  const closed = { ...evaluatePolicy(undefined, new Date(0)), rebootForbiddenReason: 'the window is closed' }
  assert.match((await rest(grant, closed)).message, 'the window is closed')
  clocks.bootMs = 600_000
  clocks.wallMs = -3_600_000
  assert.match((await rest(grant)).message, 'it expired')
})

test.run()
