import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type ObservedPods, planPods } from '../../../../controllers/machine-lifecycle/pods.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { machine } from '../../../support/objects.ts'

const test = suite('pods of a lost machine')

const LOST_AT_MS = Date.parse('2026-01-01T00:00:00Z')
const MADE = {
  ownerReferences: [{ apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'web', uid: 'u', controller: true }],
}
const MEMBER = { ownerReferences: MADE.ownerReferences.map((owner) => ({ ...owner, kind: 'StatefulSet' })) }
const GOING = { ...MADE, deletionTimestamp: '2026-01-01T00:00:00Z' }
const FOR_GOOD = { key: 'node.kubernetes.io/unreachable', operator: 'Exists', effect: 'NoExecute' }

interface Facts {
  readonly metadata?: object
  readonly spec?: object
  readonly status?: object
  readonly ready?: string
}

function pod({ metadata = MADE, spec, status, ready = 'True' }: Facts = {}): Pod {
  const conditions = [{ type: 'Ready', status: ready }]
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'web', namespace: 'default', ...metadata },
    spec: { nodeName: 'm1', containers: [], ...spec },
    status: { phase: 'Running', conditions, ...status },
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
  { title: 'whose machine is heard stays', stale: [], expect: '' },
  { title: 'waits until everybody can see that the machine is lost', machines: [machine('m1')], expect: '' },
  { title: 'stays when nobody at all is heard', trusted: false, expect: '' },
  { title: 'is replaced when something made it', expect: 'replace' },
  { title: 'stays when a StatefulSet made it', pod: pod({ metadata: MEMBER }), expect: 'doubt' },
  { title: 'was asked to go already', pod: pod({ metadata: GOING, ready: 'False' }), expect: '' },
  { title: 'has ended', pod: pod({ status: { phase: 'Succeeded' } }), expect: '' },
  { title: 'stays when nobody made it, and nothing is known of it', pod: pod({ metadata: {} }), expect: 'doubt' },
  {
    title: 'is told so once',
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
    title: 'and no longer',
    pod: pod({ spec: { tolerations: [{ ...FOR_GOOD, tolerationSeconds: 30 }] } }),
    nowMs: LOST_AT_MS + 30_000,
    expect: 'replace',
  },
  { title: 'goes with its Machine', machines: [], expect: 'remove' },
  { title: 'which may be new to us only', machines: [], stale: [], expect: '' },
]

for (const { title, pod: one = pod(), stale = ['m1'], trusted = true, expect, ...observed } of rows)
  test(`a pod ${title}`, () => {
    const machines = [machine('m1', { ready: 'Unknown', reason: 'LeaseExpired' })]
    const verdict = { stale: new Set(stale), trusted }
    const actions = planPods({ machines, pods: [one], verdict, nowMs: LOST_AT_MS + 1_000, ...observed })
    assert.is(actions.map((action) => action.do).join(', '), expect)
  })

test.run()
