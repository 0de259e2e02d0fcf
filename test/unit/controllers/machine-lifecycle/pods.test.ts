import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type ObservedPods, planPods } from '../../../../controllers/machine-lifecycle/pods.ts'
import { MANAGED_BY, MANAGED_BY_LABEL } from '../../../../crds/kubernetes/compose-labels.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { machine } from '../../../support/objects/objects.ts'

const test = suite('pods of a lost machine')

const LOST_AT_MS = Date.parse('2026-01-01T00:00:00Z')
const OWNED = {
  ownerReferences: [
    { apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'web', uid: 'u', controller: true, blockOwnerDeletion: true },
  ],
}
const MEMBER = { ownerReferences: OWNED.ownerReferences.map((owner) => ({ ...owner, kind: 'StatefulSet' })) }
const GOING = { ...OWNED, deletionTimestamp: '2026-01-01T00:00:00Z' }
const COMPOSED = { ...GOING, labels: { [MANAGED_BY_LABEL]: MANAGED_BY } }
const LOST = { conditions: [{ type: 'Ready', status: 'False', reason: 'NodeLost' }] }
const DISPLACED = {
  conditions: [...LOST.conditions, { type: 'DisruptionTarget', status: 'True', reason: 'DeletionByTaintManager' }],
}
const mayRunTwice = (): boolean => true
const WRITER = {
  containers: [{ name: 'db', volumeMounts: [{ name: 'data', mountPath: '/data' }] }],
  volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }],
}
const FOR_GOOD = { key: 'node.kubernetes.io/unreachable', operator: 'Exists', effect: 'NoExecute' }

interface Facts {
  readonly metadata?: object
  readonly spec?: object
  readonly status?: object
  readonly ready?: string
}

function pod({ metadata = OWNED, spec, status, ready = 'True' }: Facts = {}): Pod {
  const conditions = [{ type: 'Ready', status: ready }]
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'web', namespace: 'default', ...metadata },
    spec: { nodeName: 'm1', containers: [], ...spec },
    status: { phase: 'Running', podIP: '10.244.0.2', conditions, ...status },
  } as unknown as Pod
}

interface Row extends Partial<ObservedPods> {
  readonly title: string
  readonly pod?: Pod
  readonly stale?: readonly string[]
  readonly trusted?: boolean
  readonly expect: string
}

const rows: readonly Row[] = [
  { title: 'stays while its machine renews', stale: [], expect: '' },
  { title: 'stays until its machine is marked as lost', machines: [machine('m1')], expect: '' },
  { title: 'stays if no machine renews', trusted: false, expect: '' },
  { title: 'is replaced if a controller owns it', expect: 'replace' },
  { title: 'is displaced if it may run twice', mayRunTwice, expect: 'displace' },
  { title: 'is displaced once', pod: pod({ status: DISPLACED }), mayRunTwice, expect: '' },
  { title: 'is not displaced while eviction is suspended', throttled: new Set(['m1']), mayRunTwice, expect: 'doubt' },
  {
    title: 'is replaced if it never started',
    pod: pod({ status: { phase: 'Pending' } }),
    mayRunTwice,
    expect: 'replace',
  },
  {
    title: 'is replaced after five minutes of being displaced',
    pod: pod({ status: DISPLACED }),
    mayRunTwice,
    nowMs: LOST_AT_MS + 300_000,
    expect: 'replace',
  },
  { title: 'stays if a StatefulSet owns it', pod: pod({ metadata: MEMBER }), expect: 'doubt' },
  { title: 'is marked as lost if already terminating', pod: pod({ metadata: GOING }), expect: 'doubt' },
  { title: 'is left alone if terminating and marked', pod: pod({ metadata: GOING, status: LOST }), expect: '' },
  {
    title: 'is removed if terminating and finished',
    pod: pod({ metadata: GOING, status: { phase: 'Failed' } }),
    expect: 'remove',
  },
  {
    title: 'of a Compose service unblocks its owner',
    pod: pod({ metadata: COMPOSED, status: LOST }),
    expect: 'unblock',
  },
  {
    title: 'that writes to a volume keeps blocking its owner',
    pod: pod({ metadata: COMPOSED, spec: WRITER, status: LOST }),
    expect: '',
  },
  { title: 'is left alone if finished', pod: pod({ status: { phase: 'Succeeded' } }), expect: '' },
  { title: 'without an owner stays in an unknown state', pod: pod({ metadata: {} }), expect: 'doubt' },
  {
    title: 'is marked as lost once',
    pod: pod({ metadata: {}, ready: 'False', status: { reason: 'NodeLost' } }),
    expect: '',
  },
  {
    title: 'stays if it tolerates the taint indefinitely',
    pod: pod({ spec: { tolerations: [FOR_GOOD] } }),
    expect: 'doubt',
  },
  {
    title: 'stays for its tolerationSeconds',
    pod: pod({ spec: { tolerations: [{ ...FOR_GOOD, tolerationSeconds: 30 }] } }),
    nowMs: LOST_AT_MS + 29_000,
    expect: 'doubt',
  },
  {
    title: 'is replaced after its tolerationSeconds',
    pod: pod({ spec: { tolerations: [{ ...FOR_GOOD, tolerationSeconds: 30 }] } }),
    nowMs: LOST_AT_MS + 30_000,
    expect: 'replace',
  },
  { title: 'is removed with its Machine', machines: [], expect: 'remove' },
  { title: 'is kept if its Machine may not be cached yet', machines: [], stale: [], expect: '' },
]

for (const { title, pod: one = pod(), stale = ['m1'], trusted = true, expect, ...observed } of rows)
  test(`a pod ${title}`, () => {
    const machines = [machine('m1', { ready: 'Unknown', reason: 'LeaseExpired' })]
    const verdict = { expired: new Set(stale), isReliable: trusted }
    const actions = planPods({ machines, pods: [one], verdict, nowMs: LOST_AT_MS + 1_000, ...observed })
    assert.is(actions.map((action) => action.do).join(', '), expect)
  })

test.run()
