import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { formatIndexes, INDEX, parseIndexes } from '../../../../../controllers/workloads/job/indexes.ts'
import { type Plan, plan } from '../../../../../controllers/workloads/job/plan.ts'
import { TRACKING_FINALIZER } from '../../../../../controllers/workloads/job/tracking-finalizer.ts'
import type { Job, Pod } from '../../../../../crds/kubernetes/index.ts'

const test = suite('Job plan')
const NOW_MS = Date.parse('2026-01-01T01:00:00Z')
const before = (seconds: number) => new Date(NOW_MS - seconds * 1_000).toISOString()

let created = 0
interface Facts {
  readonly index?: number
  readonly exitCode?: number
  readonly endedAgo?: number
  readonly restarts?: number
  readonly metadata?: object
}

function pod(phase: string, { index, exitCode, endedAgo = 3_600, restarts = 0, metadata }: Facts = {}): Pod {
  const name = `p${++created}`
  const terminated = { exitCode: exitCode ?? (phase === 'Failed' ? 1 : 0), finishedAt: before(endedAgo) }
  const state = phase === 'Running' ? {} : { state: { terminated } }
  return {
    metadata: {
      name,
      namespace: 'default',
      uid: name,
      finalizers: [TRACKING_FINALIZER],
      ...(index !== undefined && { annotations: { [INDEX]: String(index) } }),
      ...metadata,
    },
    spec: { containers: [] },
    status: { phase, containerStatuses: [{ name: 'main', restartCount: restarts, ...state }] },
  } as unknown as Pod
}

const condition = (type: string, reason: string, ago = 0) => ({
  type,
  status: 'True',
  reason,
  message: 'said',
  lastTransitionTime: before(ago),
})
const GOING = { metadata: { deletionTimestamp: before(5), deletionGracePeriodSeconds: 30 } }

/** The status update with its new conditions, then the actions. */
function summarize({ status, actions }: Plan): string[] {
  const conditions = (status?.conditions ?? []).filter(({ lastTransitionTime }) => lastTransitionTime === NOW)
  return [
    ...(status ? [['status', ...conditions.map(({ type, reason }) => `${type}=${reason}`)].join(' ')] : []),
    ...actions.map((action) => ('index' in action ? `create ${action.index}` : action.do)),
  ]
}
const NOW = '2026-01-01T01:00:00Z'

interface Row {
  readonly title: string
  readonly spec?: object
  readonly status?: object
  readonly pods?: readonly Pod[]
  readonly expect: readonly string[]
  readonly requeueAfterMs?: number
}

const IGNORES_DISRUPTIONS = {
  backoffLimit: 0,
  podReplacementPolicy: 'Failed',
  podFailurePolicy: { rules: [{ action: 'Ignore', onPodConditions: [{ type: 'DisruptionTarget', status: 'True' }] }] },
}

function disrupted(target: Pod, status = 'True'): Pod {
  return { ...target, status: { ...target.status, conditions: [{ type: 'DisruptionTarget', status }] } }
}

const rows: readonly Row[] = [
  {
    title: 'waits until a disrupted pod has terminated',
    spec: IGNORES_DISRUPTIONS,
    pods: [disrupted(pod('Running', GOING))],
    expect: ['status'],
  },
  {
    title: 'replaces a disrupted pod without counting it',
    spec: IGNORES_DISRUPTIONS,
    pods: [disrupted(pod('Failed', GOING))],
    expect: ['status', 'untrack', 'create'],
  },
  {
    title: 'counts a failure after the disruption was called off',
    spec: IGNORES_DISRUPTIONS,
    pods: [disrupted(pod('Failed'), 'False')],
    expect: ['status FailureTarget=BackoffLimitExceeded'],
  },
  {
    title: 'releases a succeeded pod whose index is out of range',
    spec: { completionMode: 'Indexed', completions: 1 },
    pods: [pod('Running', { index: 0 }), pod('Succeeded', { index: 1 })],
    expect: ['status', 'untrack'],
  },
  {
    title: 'starts pods up to its parallelism',
    spec: { completions: 5, parallelism: 2 },
    expect: ['status', 'create', 'create'],
  },
  {
    title: 'starts the lowest missing indexes',
    spec: { completions: 5, parallelism: 2, completionMode: 'Indexed' },
    pods: [pod('Running', { index: 0 })],
    expect: ['status', 'create 1'],
  },
  {
    title: 'starts no more pods than completions remain',
    spec: { completions: 5, parallelism: 4 },
    status: { succeeded: 4 },
    expect: ['status', 'create'],
  },
  {
    title: 'deletes pods above its parallelism',
    spec: { completions: 5, parallelism: 1 },
    pods: [pod('Running'), pod('Running')],
    expect: ['status', 'delete'],
  },
  { title: 'waits after a failure', pods: [pod('Failed', { endedAgo: 4 })], expect: ['status'], requeueAfterMs: 6_000 },
  {
    title: 'backs off longer after a second failure',
    pods: [pod('Failed', { endedAgo: 4 }), pod('Failed', { endedAgo: 30 })],
    expect: ['status'],
    requeueAfterMs: 16_000,
  },
  { title: 'replaces a deleted pod immediately', pods: [pod('Running', GOING)], expect: ['status', 'create'] },
  {
    title: 'waits for a terminating pod under podReplacementPolicy Failed',
    spec: { podReplacementPolicy: 'Failed' },
    pods: [pod('Running', GOING)],
    expect: ['status'],
  },
  {
    title: 'fails at its backoffLimit',
    spec: { backoffLimit: 1 },
    status: { failed: 1 },
    pods: [pod('Failed'), pod('Running')],
    expect: ['status FailureTarget=BackoffLimitExceeded', 'delete'],
  },
  {
    title: 'counts container restarts toward its backoffLimit',
    spec: { backoffLimit: 2, template: { spec: { restartPolicy: 'OnFailure' } } },
    pods: [pod('Running', { restarts: 2 })],
    expect: ['status FailureTarget=BackoffLimitExceeded', 'delete'],
  },
  {
    title: 'fails at its active deadline',
    spec: { activeDeadlineSeconds: 60 },
    status: { startTime: before(60) },
    pods: [pod('Running')],
    expect: ['status FailureTarget=DeadlineExceeded', 'delete'],
  },
  {
    title: 'is requeued for its active deadline',
    spec: { activeDeadlineSeconds: 60 },
    status: { startTime: before(59) },
    pods: [pod('Running')],
    expect: ['status'],
    requeueAfterMs: 1_000,
  },
  {
    title: 'reports failure when no pod is running anymore',
    status: { conditions: [condition('FailureTarget', 'Why', 9)] },
    expect: ['status Failed=Why'],
  },
  {
    title: 'does not report failure while a pod is terminating',
    status: { conditions: [condition('FailureTarget', 'Why', 9)], failed: 1 },
    pods: [pod('Running', { metadata: { ...GOING.metadata, finalizers: [] } })],
    expect: ['status'],
  },
  {
    title: 'is complete when all have succeeded, once they are counted',
    status: { succeeded: 1 },
    expect: ['status SuccessCriteriaMet=CompletionsReached Complete=CompletionsReached'],
  },
  {
    title: 'records succeeded pods first',
    pods: [pod('Succeeded')],
    expect: ['status SuccessCriteriaMet=CompletionsReached'],
  },
  {
    title: 'without completions waits for running pods after the first success',
    spec: { completions: undefined, parallelism: 3 },
    pods: [pod('Succeeded'), pod('Running')],
    expect: ['status'],
  },
  {
    title: 'has no pods while suspended',
    spec: { suspend: true },
    pods: [pod('Running')],
    expect: ['status Suspended=JobSuspended', 'delete'],
  },
  {
    title: 'is deleted after its TTL',
    spec: { ttlSecondsAfterFinished: 10 },
    status: { conditions: [condition('Complete', 'Done', 10)] },
    expect: ['expire'],
  },
  {
    title: 'is kept until its TTL expires',
    spec: { ttlSecondsAfterFinished: 10 },
    status: { conditions: [condition('Complete', 'Done', 8)] },
    expect: [],
    requeueAfterMs: 2_000,
  },
  {
    title: 'fails on a matching exit code',
    spec: { podFailurePolicy: { rules: [{ action: 'FailJob', onExitCodes: { operator: 'In', values: [42] } }] } },
    pods: [pod('Failed', { exitCode: 42 })],
    expect: ['status FailureTarget=PodFailurePolicy'],
  },
  {
    title: 'does not count failures that the policy ignores',
    spec: {
      backoffLimit: 0,
      podFailurePolicy: { rules: [{ action: 'Ignore', onExitCodes: { operator: 'In', values: [42] } }] },
    },
    pods: [pod('Failed', { exitCode: 42 })],
    expect: ['status', 'untrack', 'create'],
  },
  {
    title: 'fails after an index exceeds backoffLimitPerIndex',
    spec: { completions: 2, parallelism: 2, completionMode: 'Indexed', backoffLimitPerIndex: 0 },
    status: { completedIndexes: '0' },
    pods: [pod('Failed', { index: 1 })],
    expect: ['status FailureTarget=FailedIndexes'],
  },
  {
    title: 'succeeds when its successPolicy is met',
    spec: {
      completions: 3,
      parallelism: 3,
      completionMode: 'Indexed',
      successPolicy: { rules: [{ succeededIndexes: '0' }] },
    },
    status: { completedIndexes: '0' },
    pods: [pod('Running', { index: 1 })],
    expect: ['status SuccessCriteriaMet=SuccessPolicy', 'delete'],
  },
]

for (const { title, spec, status, pods = [], expect, requeueAfterMs } of rows)
  test(`a Job ${title}`, () => {
    const whole = { completions: 1, parallelism: 1, template: {}, ...spec }
    const job = { metadata: { name: 'j', uid: 'j' }, spec: whole, status: { ...status } } as unknown as Job
    const next = plan({ job, pods, nowMs: NOW_MS })
    assert.equal(summarize(next), expect)
    assert.is(next.requeueAfterMs, requeueAfterMs)
  })

for (const [text, indexes] of Object.entries({ '': [], '3': [3], '0,1': [0, 1], '0-2,5,7-9': [0, 1, 2, 5, 7, 8, 9] }))
  test(`indexes are written as "${text}"`, () => {
    assert.is(formatIndexes(new Set(indexes.toReversed())), text)
    assert.equal([...parseIndexes(text, 10)], indexes)
  })

test('indexes beyond the last are ignored', () => assert.equal([...parseIndexes('1-4000000000', 3)], [1, 2]))

test.run()
