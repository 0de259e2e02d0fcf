import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { plan } from '../../../../controllers/drain/requests/plan.ts'
import { restoreMachine } from '../../../../controllers/update/reboot-lock.ts'
import { REBOOT_LOCK_ANNOTATION, UPDATE_UNDO } from '../../../../crds/keys/machines.ts'
import { REQUESTED_BY } from '../../../../crds/keys/volumes.ts'
import type { CopyStatus, DataCopy } from '../../../../crds/machine/data-copy.ts'
import { withDrain } from '../../../../crds/machine/drain.ts'
import type { DrainMove, DrainRequest, DrainStatus } from '../../../../crds/machine/drain-fields.ts'
import type { LeftBehindData } from '../../../../crds/machine/left-behind-data.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { TransferStatus, VolumeTransfer } from '../../../../crds/machine/volume-transfer.ts'
import { requestKey } from '../../../../lib/domain/machines/drain-request.ts'
import { etcdMembers } from '../../../support/etcd/etcd-members.ts'
import { machine, unit } from '../../../support/objects/objects.ts'
import { copyOn } from '../../../support/objects/running-objects.ts'

const test = suite('plan of a drain request')
const DB = 'unit/db.service'
const REBOOTING = { [REBOOT_LOCK_ANNOTATION]: '', [UPDATE_UNDO]: 'cordon' }

interface State {
  readonly request?: Partial<DrainRequest>
  readonly status?: Partial<DrainStatus>
  readonly annotations?: Record<string, string>
  /** The machine of the Unit with state, which is not available. */
  readonly unitOn?: string
  /** The transfer of `status.move`, or else one that a user has created. */
  readonly transfer?: TransferStatus
  /** The Unit is inactive, and only its state is on that machine. */
  readonly isUnloaded?: boolean
  readonly copies?: readonly DataCopy[]
  readonly leftBehindData?: LeftBehindData[]
  readonly containerFiles?: string[]
  readonly other?: State
  /** See `etcdMembers`. */
  readonly members?: string
}

/** By default, the machine is drained and about to be deleted. */
function buildMachine(
  name: string,
  { request, status, annotations = {}, leftBehindData, containerFiles }: State,
): Machine {
  const drain = { id: 'a', moveVolumes: true, remove: true, ...request }
  const base = machine(name, { spec: { unschedulable: true, taints: withDrain({}), drain } })
  const phaseTime = new Date(0).toISOString()
  const drained = {
    type: 'Drained',
    status: 'True',
    reason: 'Drained',
    message: '',
    lastTransitionTime: phaseTime,
  } as const
  return {
    ...base,
    metadata: { name, annotations },
    status: {
      leftBehindData,
      containerFiles,
      conditions: [...(base.status?.conditions ?? []), drained],
      drain: { id: 'a', phase: 'Removing', message: 'deleting the Machine', phaseTime, ...status },
    },
  }
}

function describePlan(state: State): string {
  const machineName = state.unitOn ?? 'm2'
  const binding = state.isUnloaded ? { desiredState: 'inactive' as const } : { machineName }
  const db = unit('db.service', {
    spec: { content: '[Service]\nStateDirectory=db\n', ...binding },
    status: { state: { machineName } },
  })
  const annotations = state.status?.move ? { [REQUESTED_BY]: requestKey(buildMachine('m1', state)) } : {}
  const transfer = {
    metadata: { name: 'manual', annotations },
    spec: { unitName: 'db.service' },
    status: state.transfer,
  }
  const others = state.other ? [buildMachine('m3', state.other)] : []
  const action = plan({
    machine: buildMachine('m1', state),
    others,
    etcd: { members: etcdMembers(state.members ?? ''), machines: others },
    transfers: state.transfer ? [transfer as VolumeTransfer] : [],
    copies: state.copies ?? [],
    residentUnits: machineName === 'm1' ? [db] : [],
    getClaim: () => undefined,
    getVolume: () => undefined,
    listVolumesOn: () => [],
    listSets: () => [],
    listMachines: () => [],
    now: new Date(3_600_000),
  })
  return action?.do === 'report' ? `${action.progress.phase}: ${action.progress.message}` : (action?.do ?? 'nothing')
}

function moving(state: DrainMove['state'], availableReplicas = 1): State {
  const status = { phase: 'Waiting' as const, move: { volumes: [DB], state, availableReplicas } }
  return state === 'Moved' ? { status, transfer: { phase: 'Succeeded' } } : { status }
}

const moved: TransferStatus = { phase: 'Succeeded', sourceMachine: 'm1', units: ['db.service'] }
const keptCopy = (status: CopyStatus): DataCopy => copyOn('m1', DB, { role: 'Kept', generation: 1, ...status })
const keeps = (kept: CopyStatus, current?: CopyStatus): State => ({
  copies: [keptCopy(kept), copyOn('m2', DB, current)],
})
const leftBehind = keeps({ reason: 'LeftBehind' })
const leftBehindData = [{ workload: 'shop/Service/db', path: '/data', directory: '/kept', since: '' }]
const incoming: TransferStatus = { phase: 'Copying', machineName: 'm1' }
const accepted: State = { request: { etcdMember: '1' } }
const unseen: State = { request: { id: 'b', etcdMember: '1' } }
const CASES: readonly (readonly [string, State, RegExp])[] = [
  ['an empty, drained machine is deleted', {}, /^delete machine/],
  ['without a removal, the request succeeds', { request: { remove: false } }, /^Succeeded/],
  ['data that appears before the deletion moves first', { unitOn: 'm1' }, /^MovingVolumes: moving/],
  ['data that the author may not move fails it', { unitOn: 'm1', request: { allowedVolumes: [] } }, /^Failed/],
  [
    'a Unit that has left without its state fails it',
    { ...leftBehind, status: { remaining: [DB] } },
    /^Failed.*without its state/,
  ],
  ['a Unit that a user has moved does not', { status: { remaining: [DB] }, transfer: moved }, /^Removing/],
  ['the state of an unloaded Unit moves', { unitOn: 'm1', isUnloaded: true }, /moving unit.db/],
  ['left-behind state fails a removal', leftBehind, /^Failed.*revert unit.db.service --copy.*discard/],
  ['it does not fail a drain', { ...leftBehind, request: { remove: false } }, /^Succeeded/],
  ['it does not fail a removal without moves', { ...leftBehind, request: { moveVolumes: false } }, /^delete/],
  ['the source of a move may leave', keeps({ reason: 'Moved' }), /^delete/],
  ['a source whose target is lost may not', keeps({ reason: 'Moved' }, { state: 'Missing' }), /^Failed/],
  ['data that a restore has replaced may leave', keeps({ reason: 'Replaced', newerThanBackup: '2026' }), /^delete/],
  ['the state of a deleted Unit may leave', { copies: [keptCopy({ reason: 'OwnerDeleted' })] }, /^delete/],
  ['the left-behind data of a VOLUME fails a removal', { leftBehindData }, /^Failed.*shop.Service.db/],
  ['that does not fail a drain', { leftBehindData, request: { remove: false } }, /^Succeeded/],
  ["a stopped service's VOLUME data fails a removal", { containerFiles: ['a/Service/db#data'] }, /^Failed.*db would/],
  ['its other files do not', { containerFiles: ['a/Service/db'] }, /^delete/],
  ['incoming data is awaited', { transfer: incoming }, /waiting for volumetransfer\/manual/],
  ['incoming data fails a removal without moves', { transfer: incoming, request: { moveVolumes: false } }, /^Failed/],
  ['a deleted transfer is not recreated', { ...moving('Started'), unitOn: 'm1' }, /^Failed.*was deleted/],
  ['a failure is not retried', { status: { phase: 'Failed' }, unitOn: 'm1' }, /^nothing/],
  ['a new id retries it', { status: { phase: 'Failed' }, request: { id: 'b' }, unitOn: 'm1' }, /moving unit/],
  ['a moved application must become available', moving('Moved'), /^Waiting: waiting for unit\/db/],
  ['an application that was unavailable before need not', moving('Moved', 0), /^Removing/],
  ['one move runs in the fleet at a time', { unitOn: 'm1', other: moving('Moved') }, /from machine\/m3/],
  ['moves wait for a reboot', { unitOn: 'm1', annotations: REBOOTING }, /^Waiting.*reboot/],
  ['a member is removed before its Machine', { ...accepted, members: '+++' }, /removing etcd member m1/],
  ['the Machine is deleted once its member is gone', accepted, /^delete machine/],
  ['a new request for an unknown member fails', unseen, /^Failed.*no member/],
  ['a new request fails if it would lose the quorum', { ...unseen, members: '++-' }, /^Failed.*quorum/],
  ['an accepted request waits for the quorum', { ...accepted, members: '++-' }, /^Removing: waiting to remove/],
  [
    'an accepted removal counts as done',
    { ...unseen, members: '++', other: { request: { etcdMember: '2' } } },
    /^Failed.*in progress/,
  ],
  [
    'of two new requests, the first is accepted',
    { ...unseen, members: '++', other: { request: { id: 'b', etcdMember: '2' } } },
    /^Removing/,
  ],
  ['agents get time to discover the only other server', { ...accepted, members: '+n' }, /to discover/],
]
for (const [title, state, expected] of CASES) test(title, () => assert.match(describePlan(state), expected))

test('the end of a reboot does not cancel a request', () => {
  assert.equal(restoreMachine(buildMachine('m1', { annotations: REBOOTING }))?.spec, {})
})

test.run()
