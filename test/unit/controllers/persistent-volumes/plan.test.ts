import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { WAIT_FOR_FIRST_CONSUMER } from '../../../../controllers/persistent-volumes/matching.ts'
import {
  type ClaimStep,
  PROTECTION,
  planClaim,
  planVolume,
  VOLUME_PROTECTION,
} from '../../../../controllers/persistent-volumes/plan.ts'
import {
  BINDING_MODE,
  DIRECTORY_MACHINE,
  DIRECTORY_PROVISIONER,
  DIRECTORY_STATE,
} from '../../../../crds/keys/volumes.ts'
import type { PersistentVolume, PersistentVolumeClaim, Pod, StorageClass } from '../../../../crds/kubernetes/index.ts'
import { PROVISIONER_ANNOTATION } from '../../../../crds/machine/volume-directories.ts'
import { machine } from '../../../support/objects/objects.ts'

const test = suite('binding claims to volumes')

const own = {
  metadata: { name: 'own', annotations: { 'storageclass.kubernetes.io/is-default-class': 'true' } },
  provisioner: DIRECTORY_PROVISIONER,
  reclaimPolicy: 'Delete',
} as unknown as StorageClass
const foreign = { metadata: { name: 'cloud' }, provisioner: 'cloud.example' } as unknown as StorageClass

const local = {
  metadata: { name: 'local' },
  provisioner: 'none',
  volumeBindingMode: WAIT_FOR_FIRST_CONSUMER,
} as unknown as StorageClass

const claimWith = (spec: object = {}, metadata: object = {}, status: object = { phase: 'Pending' }) =>
  ({
    metadata: {
      name: 'data',
      namespace: 'default',
      uid: 'u',
      finalizers: [PROTECTION],
      annotations: { [PROVISIONER_ANNOTATION]: DIRECTORY_PROVISIONER },
      ...metadata,
    },
    spec: {
      storageClassName: 'own',
      accessModes: ['ReadWriteOnce'],
      volumeMode: 'Filesystem',
      resources: { requests: { storage: '1Gi' } },
      ...spec,
    },
    status,
  }) as unknown as PersistentVolumeClaim
const volume = (name: string, storage: string, spec: object = {}) =>
  ({
    metadata: { name },
    spec: {
      storageClassName: 'own',
      accessModes: ['ReadWriteOnce'],
      volumeMode: 'Filesystem',
      capacity: { storage },
      hostPath: { path: '/data' },
      ...spec,
    },
  }) as unknown as PersistentVolume
const pod = (nodeName?: string, phase = 'Running') =>
  ({ metadata: {}, spec: { nodeName }, status: { phase } }) as unknown as Pod
const mine = { claimRef: { name: 'data', namespace: 'default', uid: 'u' } }
const GOING = { deletionTimestamp: '2026-01-01T00:00:00Z' }

interface Row {
  readonly title: string
  readonly claim?: PersistentVolumeClaim
  readonly volumes?: readonly PersistentVolume[]
  readonly pods?: readonly Pod[]
  /** Another unbound claim with a pod on m2. */
  readonly rival?: PersistentVolumeClaim
  readonly expect: string
}

const brief = (step: ClaimStep | undefined): string => {
  if (step?.do === 'take') return `take ${step.volume.metadata.name}`
  if (step?.do === 'create') return `create on ${step.draft.metadata.annotations?.[DIRECTORY_MACHINE]}`
  if (step?.do === 'report') return `is ${step.status.phase}`
  if (step?.do === 'expand') return `expand ${step.volume.metadata.name}`
  if (step?.do === 'wait') return step.event.reason
  if (step?.do === 'mark' || step?.do === 'retain') return step.do
  return step ? JSON.stringify(step.body) : ''
}

const late = (spec: object = {}, name = 'data') =>
  claimWith(
    { storageClassName: 'local', ...spec },
    { name, annotations: { [PROVISIONER_ANNOTATION]: 'none', [BINDING_MODE]: WAIT_FOR_FIRST_CONSUMER } },
  )
const disk = (name: string, on: string, storage = '1Gi') => {
  const matchExpressions = [{ key: 'kubernetes.io/hostname', operator: 'In', values: [on] }]
  const nodeAffinity = { required: { nodeSelectorTerms: [{ matchExpressions }] } }
  const { spec } = volume(name, storage, { storageClassName: 'local', nodeAffinity })
  return { metadata: { name, labels: { disk: name } }, spec } as unknown as PersistentVolume
}
const directory = (phase: string, policy = 'Delete', metadata: object = {}, state = 'Created') =>
  ({
    metadata: {
      name: 'v',
      annotations: { [DIRECTORY_MACHINE]: 'm1', [DIRECTORY_STATE]: state },
      finalizers: [VOLUME_PROTECTION],
      ...metadata,
    },
    spec: {
      csi: { driver: DIRECTORY_PROVISIONER },
      capacity: { storage: '1Gi' },
      persistentVolumeReclaimPolicy: policy,
      ...mine,
    },
    status: { phase },
  }) as unknown as PersistentVolume
const BOUND = { phase: 'Bound', capacity: { storage: '1Gi' } }
const LARGER = { volumeName: 'v', resources: { requests: { storage: '2Gi' } } }
const SOURCE = { kind: 'PersistentVolumeClaim', name: 'original' }

const rows: readonly Row[] = [
  {
    title: 'a claim that an older server has deleted while in use gets its data kept',
    claim: claimWith({ volumeName: 'v' }, GOING, BOUND),
    volumes: [directory('Bound')],
    pods: [pod('m1')],
    expect: 'mark',
  },
  {
    title: 'delayed binding waits for a pod',
    claim: late(),
    volumes: [disk('a', 'm1')],
    expect: WAIT_FOR_FIRST_CONSUMER,
  },
  {
    title: "delayed binding takes a volume on the pod's machine",
    claim: late(),
    volumes: [disk('a', 'm1'), disk('b', 'm2')],
    pods: [pod('m2')],
    expect: 'take b',
  },
  {
    title: 'delayed binding never takes a volume on another machine',
    claim: late(),
    volumes: [disk('a', 'm1')],
    pods: [pod('m2')],
    expect: 'FailedBinding',
  },
  {
    title: 'delayed binding does not take the only volume that another claim can use',
    claim: late(),
    rival: late({ selector: { matchLabels: { disk: 'a' } } }, 'rival'),
    volumes: [disk('a', 'm2'), disk('b', 'm2', '2Gi')],
    pods: [pod('m2')],
    expect: 'take b',
  },
  {
    title: 'a reserved volume is bound without a pod',
    claim: late(),
    volumes: [volume('v', '1Gi', { claimRef: { name: 'data', namespace: 'default' } })],
    expect: 'take v',
  },
  ...Object.entries({
    dataSource: SOURCE,
    dataSourceRef: SOURCE,
    volumeMode: 'Block',
    selector: { matchLabels: { a: 'b' } },
  }).map(([field, value]) => ({
    title: `a claim with ${field} gets neither a new directory nor an unrelated volume`,
    claim: claimWith({ [field]: value }),
    volumes: [volume('v', '1Gi')],
    pods: [pod('m1')],
    expect: 'ProvisioningFailed',
  })),
  {
    title: 'a named volume that is too small is refused',
    claim: claimWith({ volumeName: 'v' }),
    volumes: [volume('v', '1Mi')],
    expect: 'FailedBinding',
  },
  {
    title: 'a directory volume can be expanded',
    claim: claimWith(LARGER, {}, BOUND),
    volumes: [directory('Bound')],
    expect: 'expand v',
  },
  {
    title: 'other volume types are not expanded',
    claim: claimWith(LARGER, {}, BOUND),
    volumes: [volume('v', '1Gi', mine)],
    expect: 'VolumeResizeFailed',
  },
  {
    title: 'a new claim gets the default class and the protection finalizer',
    claim: claimWith({ storageClassName: undefined }, { finalizers: [], annotations: {} }),
    expect: `{"metadata":{"finalizers":["${PROTECTION}"],"annotations":{"${PROVISIONER_ANNOTATION}":"${DIRECTORY_PROVISIONER}"}},"spec":{"storageClassName":"own"}}`,
  },
  { title: 'no volume is created before a pod exists', expect: WAIT_FOR_FIRST_CONSUMER },
  { title: 'no volume is created for an unscheduled pod', pods: [pod()], expect: WAIT_FOR_FIRST_CONSUMER },
  {
    title: 'the volume is created on the machine of the first scheduled pod',
    pods: [pod(), pod('m2')],
    expect: 'create on m2',
  },
  {
    title: 'a claim is bound to its provisioned volume',
    volumes: [volume('v', '1Gi', mine)],
    expect: '{"metadata":{},"spec":{"volumeName":"v"}}',
  },
  {
    title: 'a bound claim reports Bound',
    claim: claimWith({ volumeName: 'v' }),
    volumes: [volume('v', '1Gi', mine)],
    expect: 'is Bound',
  },
  {
    title: 'the smallest available volume that fits is chosen',
    volumes: [
      volume('large', '5Gi'),
      volume('fits', '2Gi'),
      volume('small', '1Mi'),
      volume('other', '1Gi', { storageClassName: '' }),
    ],
    expect: 'take fits',
  },
  {
    title: 'a volume reserved for another claim is not chosen',
    volumes: [volume('v', '1Gi', { claimRef: { name: 'other', namespace: 'default' } })],
    expect: WAIT_FOR_FIRST_CONSUMER,
  },
  {
    title: 'a claim waits for an external provisioner',
    claim: claimWith({ storageClassName: 'cloud' }, { annotations: { [PROVISIONER_ANNOTATION]: 'cloud.example' } }),
    pods: [pod('m1')],
    expect: 'FailedBinding',
  },
  {
    title: 'a claim whose volume is gone is Lost',
    claim: claimWith({ volumeName: 'v' }, {}, { phase: 'Bound' }),
    expect: 'is Lost',
  },
  { title: 'a deleted claim stays while a pod uses it', claim: claimWith({}, GOING), pods: [pod('m1')], expect: '' },
  {
    title: 'a deleted claim is removed after its pod finishes',
    claim: claimWith({}, GOING),
    pods: [pod('m1', 'Succeeded')],
    expect: '{"metadata":{"finalizers":[]}}',
  },
]

for (const { title, claim = claimWith(), volumes = [], pods = [], rival, expect } of rows)
  test(title, () => {
    const placed = pods.some(({ spec }) => spec.nodeName) ? [claim, ...(rival ? [rival] : [])] : []
    const consumers = () => placed.map((one) => ({ claim: one, machine: machine('m2') }))
    assert.is(
      brief(planClaim({ claim, volumes, classes: [own, foreign, local], pods, consumers, now: new Date(0) })),
      expect,
    )
  })

const FREED = { do: 'finalize', finalizers: [] }
const removed = (given: PersistentVolume) => ({ ...given, status: { ...given.status, reason: 'MachineRemoved' } })

for (const [title, given, claim, machines, expect] of [
  ['is Bound with its claim', directory('Pending'), claimWith(), ['m1'], { do: 'report', phase: 'Bound' }],
  ['is Released without its claim', directory('Bound'), undefined, ['m1'], { do: 'report', phase: 'Released' }],
  [
    'is Released when its claim is recreated',
    directory('Bound'),
    claimWith({}, { uid: 'new' }),
    ['m1'],
    { do: 'report', phase: 'Released' },
  ],
  ['that is Released is left to its agent', directory('Released'), undefined, ['m1'], undefined],
  ['is deleted when its machine is removed', removed(directory('Released')), undefined, [], { do: 'delete' }],
  ['with Retain outlives its machine', removed(directory('Released', 'Retain')), undefined, [], undefined],
  [
    'that was stored earlier gets the finalizer',
    directory('Bound', 'Delete', { finalizers: [] }),
    claimWith(),
    ['m1'],
    { do: 'finalize', finalizers: [VOLUME_PROTECTION] },
  ],
  ['that is deleted stays while it is bound', directory('Bound', 'Delete', GOING), claimWith(), ['m1'], undefined],
  [
    'that is deleted waits for the agent to remove its directory',
    directory('Released', 'Delete', GOING),
    undefined,
    ['m1'],
    undefined,
  ],
  [
    'that is deleted is removed after its directory',
    directory('Released', 'Delete', GOING, 'Removed'),
    undefined,
    ['m1'],
    FREED,
  ],
  [
    'that is deleted does not wait for an agent that reports no state',
    directory('Released', 'Delete', GOING, 'Pending'),
    undefined,
    ['m1'],
    FREED,
  ],
  [
    'that is deleted and retained is removed immediately',
    directory('Released', 'Retain', GOING),
    undefined,
    ['m1'],
    FREED,
  ],
] as const)
  test(`a volume ${title}`, () =>
    assert.equal(
      planVolume({
        volume: given,
        claim,
        now: new Date(0),
        hasMachine: (name) => machines.some((one: string) => one === name),
      }),
      expect,
    ))

test.run()
