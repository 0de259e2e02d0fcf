import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MOVED_UNREADY } from '../../../../../crds/keys/machines.ts'
import { HELD_BY } from '../../../../../crds/keys/volumes.ts'
import type { Unit } from '../../../../../crds/unit/unit.ts'
import { isMoveFinished, isUnitAvailable } from '../../../../../lib/domain/workloads/unit-state.ts'

const test = suite('the availability of a unit')

interface Change {
  readonly metadata?: object
  readonly spec?: object
  readonly active?: object
  readonly ready?: string
}

function buildUnit({ metadata, spec, active, ready = 'True' }: Change): Unit {
  const conditions = [
    { type: 'Active', status: 'True', reason: 'Running', message: '', observedGeneration: 1, ...active },
    { type: 'Ready', status: ready },
  ]
  return {
    metadata: { name: 'web.service', generation: 1, ...metadata },
    spec: { desiredState: 'launched', machineName: 'm1', readinessProbe: { tcpSocket: { port: 80 } }, ...spec },
    status: { machineName: 'm1', conditions },
  } as Unit
}

const ROWS: readonly [name: string, change: Change, isAvailable: boolean, hasMoved: boolean][] = [
  ['passes its probe', {}, true, true],
  ['has no probe', { spec: { readinessProbe: undefined }, ready: 'False' }, true, true],
  ['is a completed one-shot', { active: { status: 'False', reason: 'Completed' }, ready: 'False' }, true, true],
  ['fails its probe', { ready: 'False' }, false, false],
  [
    'was unready before its move',
    { metadata: { annotations: { [MOVED_UNREADY]: 'true' } }, ready: 'False' },
    false,
    true,
  ],
  ['has failed', { active: { status: 'False', reason: 'Failed' } }, false, true],
  ['was ready in the previous generation', { metadata: { generation: 2 } }, false, false],
  ['was ready on its previous machine', { spec: { machineName: 'm2' } }, false, false],
  ['is on a lost machine', { active: { status: 'Unknown', reason: 'MachineLost' } }, false, false],
  ['is held by a volume transfer', { metadata: { annotations: { [HELD_BY]: 'u' } } }, false, false],
  ['is being deleted', { metadata: { deletionTimestamp: '2026-01-01T00:00:00Z' } }, false, true],
]

for (const [name, change, isAvailable, hasMoved] of ROWS)
  test(`a unit that ${name} is ${isAvailable ? 'available' : 'unavailable'}`, () => {
    assert.is(isUnitAvailable(buildUnit(change)), isAvailable)
    assert.is(isMoveFinished(buildUnit(change)), hasMoved, 'whether its move has finished')
  })

test.run()
