import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  type ConnectivityReport,
  computeDelays,
  plan,
  readConnectivity,
} from '../../../../controllers/network-isolation/plan.ts'
import { isolated, reporting } from '../../../support/objects/network-conditions.ts'
import { machine } from '../../../support/objects/objects.ts'

const test = suite('network isolation')

interface State {
  readonly reason?: string
  readonly isIsolated?: boolean
  readonly isDown?: boolean
  readonly ageMs?: number
}

const OK: State = { reason: 'InNetwork' }
const SILENT: State = { reason: 'PeersUnreachable' }
const STARTING: State = { reason: 'Probing' }
const DOWN: State = { ...OK, isDown: true }
const ISOLATED: State = { ...SILENT, isIsolated: true }

function buildReport({ reason, isIsolated, isDown, ageMs = 600_000 }: State, index: number): ConnectivityReport {
  let built = machine(`m${index + 1}`, { ready: isDown ? 'Unknown' : 'True' })
  if (reason) built = reporting(built, reason)
  if (isIsolated) built = isolated(built)
  return { machine: built, connectivity: readConnectivity(built), ageMs }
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
  ['machines that are down or starting have no vote', [SILENT, OK, DOWN, STARTING, {}], ''],
  ['a probe that cannot run isolates no machine', [{ reason: 'ProbeFailed' }, OK, OK], ''],
  ['a path with a small MTU isolates no machine', [{ reason: 'LargePacketsDropped' }, OK, OK], ''],
  ['a stable machine is restored', [{ ...OK, isIsolated: true }, OK, OK], 'restore m1'],
  ['the success of a restarted agent is not trusted yet', [{ ...OK, isIsolated: true, ageMs: 25_000 }, OK, OK], ''],
  ['isolation outlasts a reboot of the machine', [{ ...ISOLATED, isDown: true }, OK, OK], ''],
  ['isolation outlasts a reboot of one of the two others', [ISOLATED, SILENT, DOWN], ''],
  ['isolation ends when the pod network is removed', [{ isIsolated: true }, {}, {}], 'restore m1'],
  ['isolation ends when the fault spreads to all machines', [ISOLATED, SILENT, SILENT], 'fail-open m1'],
  ['isolation ends when no other machine is left', [ISOLATED, DOWN, DOWN], 'fail-open m1'],
]

for (const [name, fleet, expected] of CASES)
  test(name, () => {
    const actions = plan(fleet.map(buildReport), computeDelays(8_000))
    assert.is(actions.map((action) => `${action.do} ${action.machine.metadata.name}`).join(), expected)
  })

test.run()
