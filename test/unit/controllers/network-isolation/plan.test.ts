import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type ConnectivityReport, readConnectivity } from '../../../../controllers/network-isolation/faults.ts'
import { computeDelays, needsCondition, plan } from '../../../../controllers/network-isolation/plan.ts'
import { REBOOT_LOCK_ANNOTATION, REPAIRED_ANNOTATION } from '../../../../crds/keys/machines.ts'
import type { Isolation, PeerLink } from '../../../../crds/machine/isolation-fields.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { isolated, reporting, withIsolation } from '../../../support/objects/network-conditions.ts'
import { machine } from '../../../support/objects/objects.ts'

const test = suite('isolation of machines')

interface State {
  readonly reason?: string
  readonly isolation?: Partial<Isolation> | undefined
  /** Whether it has NetworkUnavailable. By default, that agrees with `isolation`. */
  readonly hasCondition?: boolean
  readonly links?: Readonly<Record<string, PeerLink['state']>>
  readonly isDown?: boolean
  readonly hasFailedDisk?: boolean
  readonly ageMs?: number
  readonly annotations?: Readonly<Record<string, string>>
  readonly status?: Machine['status']
}

const NOW = new Date('2030-01-01T00:00:00Z')
const DELAYS = computeDelays(8_000)
const OK: State = { reason: 'InNetwork' }
const SILENT: State = { reason: 'PeersUnreachable' }
const STARTING: State = { reason: 'Probing' }
const DOWN: State = { ...OK, isDown: true }
const DISK: State = { ...OK, hasFailedDisk: true }
const ISOLATED: State = { ...SILENT, isolation: {} }
const HELD: State = { ...OK, isolation: { phase: 'HeldBack', until: '2030-01-01T00:00:10Z' } }
const REBOOT_LOCK = { annotations: { [REBOOT_LOCK_ANNOTATION]: 'held' } }
const NARROW = 'LargePacketsDropped'

function buildReport(state: State, index: number): ConnectivityReport {
  const { reason, isolation, links, isDown, hasFailedDisk, annotations = {}, ageMs = 600_000 } = state
  let built = machine(`m${index + 1}`, { ready: isDown ? 'Unknown' : 'True' })
  if (reason) built = reporting(built, reason)
  if (isolation) built = withIsolation(built, isolation)
  if (state.hasCondition ?? needsCondition(built.status?.isolation)) built = isolated(built)
  const disk = { type: 'DiskFailure', status: 'True', reason: 'Hung', message: '', lastTransitionTime: '' } as const
  const conditions = [...(built.status?.conditions ?? []), ...(hasFailedDisk ? [disk] : [])]
  const peerLinks = links && Object.entries(links).map(([machineName, each]) => ({ machineName, state: each }))
  const status = { ...built.status, ...state.status, conditions, peerLinks }
  built = { ...built, metadata: { ...built.metadata, annotations }, status }
  return { machine: built, connectivity: readConnectivity(built), ageMs }
}

/** m2 and m3 reach each other, and report `state` for m1. */
function witnesses(state: PeerLink['state'], rest: State = OK): State[] {
  return ['m3', 'm2'].map((other) => ({ ...rest, links: { m1: state, [other]: 'Working' } }))
}

const CASES: readonly (readonly [name: string, fleet: readonly State[], actions: string])[] = [
  ['one silent machine of three is isolated', [SILENT, OK, OK], 'isolate m1'],
  ['half of the machines can be isolated', [SILENT, SILENT, OK, OK], 'isolate m1,isolate m2'],
  ['a majority is not isolated', [SILENT, SILENT, SILENT, OK, OK], ''],
  ['a majority is not isolated one by one', [ISOLATED, ISOLATED, SILENT, OK, OK], ''],
  ['a recent fault is not acted on', [{ ...SILENT, ageMs: 7_000 }, OK, OK], ''],
  ['a probe that fails everywhere isolates no machine', [SILENT, SILENT, SILENT], ''],
  ['the last machine to recover is not isolated', [SILENT, { ...OK, ageMs: 7_000 }, { ...OK, ageMs: 7_000 }], ''],
  ['two machines that blame each other are not isolated', [SILENT, SILENT], ''],
  ['the first of two machines to report silence is not isolated', [SILENT, OK], ''],
  ['one of two machines is isolated for a local fault', [{ reason: 'InboundBlocked' }, OK], 'isolate m1'],
  ['a single machine is never isolated', [{ reason: 'NotInNetwork' }], ''],
  ['machines that are down or starting have no vote', [SILENT, OK, { ...DOWN, ...REBOOT_LOCK }, STARTING, {}], ''],
  ['a probe that cannot run isolates no machine', [{ reason: 'ProbeFailed' }, OK, OK], ''],
  ['a small MTU that an older agent reports isolates no machine', [{ reason: NARROW }, OK, OK], ''],
  ['two witnesses isolate a machine at once', [OK, ...witnesses('Silent')], 'isolate m1'],
  ['two witnesses isolate a flapping machine', [OK, ...witnesses('Flapping')], 'isolate m1'],
  ['witnesses that have just recovered are not believed', [OK, ...witnesses('Silent', { ...OK, ageMs: 0 })], ''],
  ['a machine that gets no large packets is isolated', [OK, ...witnesses(NARROW, { reason: NARROW })], 'isolate m1'],
  [
    'a machine that cannot send large packets is isolated',
    [{ reason: NARROW, links: { m2: NARROW, m3: NARROW } }, OK, OK],
    'isolate m1',
  ],
  [
    'a single broken link isolates neither end',
    [{ ...OK, links: { m2: 'Silent', m3: 'Working' } }, { reason: NARROW, links: { m1: NARROW, m3: 'Working' } }, OK],
    '',
  ],
  [
    'a machine with a working link is not isolated',
    [{ ...OK, links: { m4: 'Working' } }, ...witnesses('Silent'), OK],
    '',
  ],
  ['a failed disk isolates its machine', [DISK, OK, OK], 'isolate m1'],
  ['a failed disk isolates its machine without a pod network', [{ hasFailedDisk: true }, {}], 'isolate m1'],
  ['failed disks on most machines isolate none', [DISK, DISK, OK], ''],
  ['a held-back machine votes against a faulty one', [HELD, SILENT, OK], 'isolate m2'],
  ['a planned reboot is no failure', [{ ...DOWN, ...REBOOT_LOCK }, OK, OK], ''],
  ['a planned reboot is no flapping', [{ ...OK, ...REBOOT_LOCK }, ...witnesses('Flapping')], ''],
  ['the loss of most machines is no failure of theirs', [DOWN, DOWN, OK], ''],
  ['a recovered machine is held back', [{ ...OK, isolation: {} }, OK, OK], 'hold-back m1'],
  ['the success of a restarted agent is not trusted yet', [{ ...STARTING, isolation: {} }, OK, OK], ''],
  ['isolation outlasts a reboot of the machine', [{ ...ISOLATED, isDown: true }, OK, OK], ''],
  ['isolation outlasts a reboot of one of the two others', [ISOLATED, SILENT, DOWN], ''],
  ['isolation ends when the pod network is removed', [{ isolation: {} }, {}, {}], 'hold-back m1'],
  ['isolation ends when the fault spreads to all machines', [ISOLATED, SILENT, SILENT], 'fail-open m1'],
  ['isolation ends when no other machine is left', [ISOLATED, DOWN, DOWN], 'fail-open m1'],
  ['a hold-back ends when the other machines fail', [HELD, DISK, DISK], 'fail-open m1'],
  [
    'a hold-back ends if the clock has stepped back',
    [{ ...OK, isolation: { phase: 'HeldBack', until: '2031-01-01T00:00:00Z' } }, OK, OK],
    'restore m1',
  ],
]

for (const [name, fleet, expected] of CASES)
  test(name, () => {
    const actions = plan(fleet.map(buildReport), DELAYS, NOW)
    assert.is(actions.map((action) => `${action.do} ${action.machine.metadata.name}`).join(), expected)
  })

test('a split of a large fleet does not isolate the first machine of a group, which probes only its own', () => {
  const otherGroup = witnesses('Silent')
  const planFor = (first: State): string[] => {
    const reports = [first, ...otherGroup, OK, OK, OK].map(buildReport)
    return plan(reports, DELAYS, NOW).map((action) => `${action.do} ${action.machine.metadata.name}`)
  }
  assert.equal(planFor(OK), [])
  assert.equal(planFor({ ...SILENT, links: { m4: 'Silent' }, ageMs: 0 }), ['isolate m1'])
})

/** One of three machines over time. Only its record carries over between rounds, as after a change of the leader. */
class History {
  isolation: Isolation | undefined
  #nowMs = NOW.getTime()

  observe(state: State): void {
    const reports = [{ ...state, isolation: this.isolation }, OK, OK].map(buildReport)
    for (const action of plan(reports, DELAYS, new Date(this.#nowMs))) this.isolation = action.isolation
    this.#nowMs += 1_000
  }

  /** Returns the seconds of the hold-back. */
  failAndRecover(fault: State, recovered: State = OK): number {
    this.observe(fault)
    this.observe(fault)
    this.observe(recovered)
    let seconds = 0
    for (; this.isolation?.phase === 'HeldBack'; seconds++) this.observe(recovered)
    return seconds
  }
}

test('each failure doubles the hold-back, up to a limit', () => {
  const holds = (history: History, fault: State): number[] =>
    Array.from({ length: 7 }, () => history.failAndRecover(fault))
  assert.equal(holds(new History(), SILENT), [35, 70, 140, 280, 560, 600, 600])
  assert.equal(holds(new History(), DOWN), [0, 30, 60, 120, 240, 480, 600])
})

test('failures are forgotten after fifteen minutes in service', () => {
  const history = new History()
  history.failAndRecover(DISK)
  for (let second = 0; second < 900; second++) history.observe(OK)
  assert.is(history.failAndRecover(DISK), 35)
})

test('crashes count, but orderly reboots do not', () => {
  const holdAfterReboots = (reason: 'Crash' | 'Shutdown'): number => {
    const history = new History()
    const lastReboot = { reason, bootTime: NOW.toISOString() }
    const reboot = (from: string, to: string): number =>
      history.failAndRecover({ ...DOWN, status: { bootID: from } }, { ...OK, status: { bootID: to, lastReboot } })
    return reboot('a', 'b') + reboot('b', 'c')
  }
  assert.is(holdAfterReboots('Crash'), 30)
  assert.is(holdAfterReboots('Shutdown'), 0)
})

test('a declared repair takes effect when the fault ends, and covers no later failure', () => {
  const history = new History()
  history.failAndRecover(DISK)
  history.observe(DISK)
  const annotations = { [REPAIRED_ANNOTATION]: history.isolation?.failedAt ?? '' }
  history.observe({ ...DISK, annotations })
  assert.is(history.isolation?.phase, 'Isolated')
  history.observe({ ...OK, annotations })
  assert.is(history.isolation?.phase, 'InService')
  assert.is(history.failAndRecover({ ...DISK, annotations }, { ...OK, annotations }), 35)
})

test("the condition is corrected after an agent's write of outdated conditions", () => {
  const returned: State = { ...OK, isolation: { phase: 'InService', until: '2030-01-01T00:10:00Z' } }
  for (const state of [
    { ...returned, hasCondition: true },
    { ...ISOLATED, hasCondition: false },
  ]) {
    const reports = [state, OK, OK].map(buildReport)
    const actions = plan(reports, DELAYS, NOW).map((action) => [action.do, action.isolation])
    assert.equal(actions, [['record', reports[0]?.machine.status?.isolation]])
  }
})

test('the verdict of an earlier release is adopted', () => {
  const reports = [OK, OK, OK].map(buildReport).map((report, index) => {
    return index === 0 ? { ...report, machine: isolated(report.machine) } : report
  })
  assert.is(plan(reports, DELAYS, NOW)[0]?.isolation?.phase, 'Isolated')
})

test.run()
