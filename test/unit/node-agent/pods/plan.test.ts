/** The pod planner as a table: observed containers → next steps. It is long because all cases share its builders. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { LABEL } from '../../../../crds/keys/containers.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import type { EngineContainer } from '../../../../node-agent/pods/engine.ts'
import { emptyObservedPod, observedPods } from '../../../../node-agent/pods/observed-pod.ts'
import { type Health, type PodView, planPod, type Step } from '../../../../node-agent/pods/plan.ts'
import {
  areSameInputs,
  computePodStatus,
  newBackoffMessages,
  statusInputs,
} from '../../../../node-agent/pods/status.ts'

const test = suite('pods: planning')
const NOW = Date.parse('2030-01-01T00:00:00Z')
const ago = (seconds: number) => new Date(NOW - seconds * 1_000).toISOString()

interface Seen extends Partial<EngineContainer> {
  /** Absent for a sandbox. */
  readonly name?: string
  readonly attempt?: number
  readonly sandbox?: string
}

function container({ name, attempt = 0, sandbox = 's0', ...facts }: Seen): EngineContainer {
  const id = facts.id ?? (name === undefined ? `s${attempt}` : `${name}${attempt}`)
  const state = facts.state ?? 'running'
  return {
    id,
    state,
    image: 'web:1',
    imageId: 'sha256:1',
    exitCode: 0,
    isOutOfMemory: false,
    error: '',
    pid: 1,
    startedAt: state === 'created' ? undefined : ago(60),
    finishedAt: state === 'exited' ? ago(1) : undefined,
    address: name === undefined ? '10.1.0.2' : undefined,
    labels: {
      [LABEL.uid]: 'u',
      [LABEL.attempt]: String(attempt),
      ...(name !== undefined && { [LABEL.container]: name, [LABEL.sandbox]: sandbox, [LABEL.hash]: 'web:1' }),
    },
    ...facts,
  }
}

const SANDBOX: Seen = {}
const ended = (name: string, exitCode = 0, more: Seen = {}): Seen => ({ name, state: 'exited', exitCode, ...more })

interface Given {
  readonly spec?: Partial<Pod['spec']>
  readonly status?: Partial<NonNullable<Pod['status']>>
  readonly deleted?: boolean
  readonly seen?: readonly Seen[]
  readonly pauses?: Readonly<Record<string, number>>
  readonly health?: Partial<Health>
  readonly evictionMessage?: string
}

function view({ spec, status, deleted, seen = [], pauses = {}, health, evictionMessage }: Given): PodView {
  const containers = [{ name: 'web', image: 'web:1' }] as Pod['spec']['containers']
  const metadata = { name: 'p', namespace: 'default', uid: 'u', ...(deleted && { deletionTimestamp: ago(0) }) }
  const pod = {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata,
    spec: { containers, restartPolicy: 'Always', terminationGracePeriodSeconds: 30, ...spec },
    status: { phase: 'Pending', ...status },
  } as unknown as Pod
  return {
    pod,
    observed: observedPods(seen.map(container)).get('u') ?? emptyObservedPod('u'),
    startFailures: new Map(),
    backoffsMs: new Map(Object.entries(pauses)),
    evictionMessage,
    health: () => ({ isStarted: true, isReady: true, ...health }),
    nowMs: NOW,
  }
}

function words(step: Step): string {
  if (step.do === 'start') return `start ${step.container.name} #${step.attempt}`
  if (step.do === 'make sandbox')
    return [`make sandbox #${step.attempt}`, ...step.firstContainers.map(({ container }) => container.name)].join(' + ')
  if (step.do === 'resize') return `resize ${step.name}`
  if (step.do === 'discard') return `discard ${step.ids}`
  return step.do === 'forget' ? 'forget' : `${step.do} ${step.id}`
}

const init = (...names: string[]) => names.map((name) => ({ name, image: 'web:1' })) as Pod['spec']['containers']
const beside = (name: string) => [{ name, image: 'web:1', restartPolicy: 'Always' }] as Pod['spec']['containers']

const KNOWS_ADDRESS = {
  name: 'web',
  image: 'web:1',
  env: [{ name: 'ADDRESS', valueFrom: { fieldRef: { fieldPath: 'status.podIP' } } }],
} as Pod['spec']['containers'][number]
const IN_MEMORY = { name: 'v', emptyDir: { medium: 'Memory' } }

const NEVER = { restartPolicy: 'Never' } as const
const UNSTARTED: Seen = { name: 'web', state: 'removing', startedAt: undefined }
const VANISHED = ended('web', 0, { isRemoved: true, finishedAt: undefined })
const DEBUGGED = { ephemeralContainers: init('look') }

const CASES: readonly (readonly [string, Given, readonly string[]])[] = [
  ['a new pod starts with its sandbox', {}, ['make sandbox #0 + web']],
  ['a created sandbox is started', { seen: [{ state: 'created' }] }, ['make sandbox #0 + web']],
  [
    'the first init container is created while the sandbox starts',
    { spec: { initContainers: init('a', 'b') } },
    ['make sandbox #0 + a'],
  ],
  [
    'a container that needs the pod IP waits for the sandbox',
    { spec: { containers: [KNOWS_ADDRESS] } },
    ['make sandbox #0'],
  ],
  ['a pod with an in-memory volume waits for the sandbox', { spec: { volumes: [IN_MEMORY] } }, ['make sandbox #0']],
  ['the container starts in a running sandbox', { seen: [SANDBOX] }, ['start web #0']],
  ['a created container is started', { seen: [SANDBOX, { name: 'web', state: 'created' }] }, ['start web #0']],
  ['a running container is left alone', { seen: [SANDBOX, { name: 'web' }] }, []],
  ['the first restart is immediate', { seen: [SANDBOX, ended('web', 1)] }, ['start web #1']],
  ['a later restart waits for the backoff', { seen: [SANDBOX, ended('web', 1)], pauses: { web: 10_000 } }, []],
  [
    'the container restarts when the backoff expires',
    { seen: [SANDBOX, ended('web', 1)], pauses: { web: 900 } },
    ['start web #1'],
  ],
  [
    'OnFailure: a successful exit is final',
    { spec: { restartPolicy: 'OnFailure' }, seen: [SANDBOX, ended('web')] },
    ['stop s0'],
  ],
  [
    'OnFailure: a failed container restarts',
    { spec: { restartPolicy: 'OnFailure' }, seen: [SANDBOX, ended('web', 1)] },
    ['start web #1'],
  ],
  ['Never: any exit is final', { spec: { restartPolicy: 'Never' }, seen: [SANDBOX, ended('web', 1)] }, ['stop s0']],
  ['an unhealthy container is stopped', { seen: [SANDBOX, { name: 'web' }], health: { failure: 'no' } }, ['stop web0']],
  [
    'a changed image replaces the container',
    { spec: { containers: [{ name: 'web', image: 'web:2' }] as never }, seen: [SANDBOX, { name: 'web' }] },
    ['stop web0'],
  ],
  [
    'an ephemeral container joins a running pod',
    { spec: DEBUGGED, seen: [SANDBOX, { name: 'web' }] },
    ['start look #0'],
  ],
  [
    'an ephemeral container starts even if no app container runs',
    { spec: DEBUGGED, seen: [SANDBOX, ended('web', 1)], pauses: { web: 10_000 } },
    ['start look #0'],
  ],
  ['once', { spec: DEBUGGED, seen: [SANDBOX, { name: 'web' }, ended('look', 1)] }, []],
  [
    'an ephemeral container does not rerun in a new sandbox',
    { spec: DEBUGGED, seen: [{ attempt: 1 }, { name: 'web' }, ended('look', 1)] },
    [],
  ],
  ['a container is stopped when its sandbox exits', { seen: [{ state: 'exited' }, { name: 'web' }] }, ['stop web0']],
  ['an exited sandbox is replaced', { seen: [{ state: 'exited' }, ended('web', 137)] }, ['make sandbox #1']],
  [
    'a container restarts in a new sandbox without backoff',
    { seen: [{ state: 'exited' }, { attempt: 1 }, ended('web', 137)], pauses: { web: 10_000 } },
    ['start web #1', 'remove s0'],
  ],
  ['init containers run one at a time', { spec: { initContainers: init('a', 'b') }, seen: [SANDBOX] }, ['start a #0']],
  [
    'an init container waits for the previous one',
    { spec: { initContainers: init('a', 'b') }, seen: [SANDBOX, { name: 'a' }] },
    [],
  ],
  [
    'an init container starts once the previous one succeeds',
    { spec: { initContainers: init('a', 'b') }, seen: [SANDBOX, ended('a')] },
    ['start b #0'],
  ],
  [
    'app containers start after the last init container',
    { spec: { initContainers: init('a') }, seen: [SANDBOX, ended('a')] },
    ['start web #0'],
  ],
  [
    'a failed init container is retried',
    { spec: { initContainers: init('a') }, seen: [SANDBOX, ended('a', 1)] },
    ['start a #1'],
  ],
  [
    'a failed init container ends a pod that never restarts',
    { spec: { initContainers: init('a'), restartPolicy: 'Never' }, seen: [SANDBOX, ended('a', 1)] },
    ['stop s0'],
  ],
  [
    'init containers run again in a new sandbox',
    { spec: { initContainers: init('a') }, seen: [{ state: 'exited' }, { attempt: 1 }, ended('a')] },
    ['start a #1', 'remove s0'],
  ],
  [
    'a sidecar only has to be started',
    { spec: { initContainers: beside('log') }, seen: [SANDBOX, { name: 'log' }] },
    ['start web #0'],
  ],
  [
    'a sidecar restarts without blocking the app containers',
    { spec: { initContainers: beside('log') }, seen: [SANDBOX, ended('log', 1), { name: 'web' }] },
    ['start log #1'],
  ],
  [
    'an init container does not run beside app containers',
    { spec: { initContainers: init('a') }, seen: [SANDBOX, { name: 'web' }] },
    [],
  ],
  ['Never: a lost sandbox is not replaced', { spec: { ...NEVER, initContainers: init('a') }, seen: [ended('a')] }, []],
  [
    'OnFailure: a new sandbox reruns nothing that succeeded',
    {
      spec: { restartPolicy: 'OnFailure', containers: init('a', 'b') },
      seen: [{ attempt: 1 }, ended('a'), ended('b', 1)],
    },
    ['start b #1'],
  ],
  [
    'a container created for an earlier sandbox is removed',
    { seen: [{ attempt: 1 }, { name: 'web', state: 'created' }] },
    ['remove web0'],
  ],
  ['a removed container does not hold up a deletion', { deleted: true, seen: [VANISHED] }, ['forget']],
  [
    'an eviction survives an agent restart',
    { status: { reason: 'Evicted' }, seen: [SANDBOX, { name: 'web' }] },
    ['stop web0'],
  ],
  ['deleted: containers first', { deleted: true, seen: [SANDBOX, { name: 'web' }] }, ['stop web0']],
  [
    'sidecars stop after the app containers',
    { deleted: true, spec: { initContainers: beside('log') }, seen: [SANDBOX, { name: 'log' }, ended('web')] },
    ['stop log0'],
  ],
  ['the sandbox stops after the containers', { deleted: true, seen: [SANDBOX, ended('web')] }, ['stop s0']],
  [
    'the stopped containers of a deleted pod are removed',
    { deleted: true, seen: [{ state: 'exited' }, ended('web')] },
    ['remove s0', 'remove web0'],
  ],
  ['a deleted pod without containers is forgotten', { deleted: true }, ['forget']],
  ['a finished pod stays finished', { status: { phase: 'Succeeded' }, seen: [{ state: 'exited' }, ended('web')] }, []],
  [
    'a pod past its deadline is stopped',
    { spec: { activeDeadlineSeconds: 10 }, status: { startTime: ago(11) }, seen: [SANDBOX, { name: 'web' }] },
    ['stop web0'],
  ],
  ['an evicted pod is stopped', { evictionMessage: 'too much', seen: [SANDBOX, { name: 'web' }] }, ['stop web0']],
]

for (const [name, given, expected] of CASES)
  test(name, () => {
    assert.equal(planPod(view(given)).steps.map(words), expected)
  })

const STATES: readonly (readonly [string, Given, Record<string, unknown>])[] = [
  ['no containers yet', {}, { phase: 'Pending', waiting: 'ContainerCreating' }],
  [
    'initializing',
    { spec: { initContainers: init('a') }, seen: [SANDBOX, { name: 'a' }] },
    { phase: 'Pending', waiting: 'PodInitializing' },
  ],
  ['removed before its start', { spec: NEVER, seen: [UNSTARTED] }, { phase: 'Pending', waiting: 'ContainerCreating' }],
  ['deleted before its start', { deleted: true, seen: [{ ...UNSTARTED, state: 'created' }] }, { phase: 'Failed' }],
  ['vanished', { spec: NEVER, seen: [SANDBOX, VANISHED] }, { phase: 'Failed', ended: 'ContainerStatusUnknown' }],
  ['running', { seen: [SANDBOX, { name: 'web' }] }, { phase: 'Running', ready: true }],
  ['not ready', { seen: [SANDBOX, { name: 'web' }], health: { isReady: false } }, { phase: 'Running', ready: false }],
  [
    'crash loop',
    { seen: [SANDBOX, ended('web', 1)], pauses: { web: 10_000 } },
    { phase: 'Running', waiting: 'CrashLoopBackOff' },
  ],
  [
    'done',
    { spec: { restartPolicy: 'Never' }, seen: [SANDBOX, ended('web')] },
    { phase: 'Succeeded', ended: 'Completed' },
  ],
  [
    'failed',
    { spec: { restartPolicy: 'Never' }, seen: [SANDBOX, ended('web', 2)] },
    { phase: 'Failed', ended: 'Error' },
  ],
  [
    'out of memory',
    { spec: { restartPolicy: 'Never' }, seen: [SANDBOX, ended('web', 137, { isOutOfMemory: true })] },
    { phase: 'Failed', ended: 'OOMKilled' },
  ],
  [
    'exit code 0 after the OOM kill of a child process',
    { spec: { restartPolicy: 'Never' }, seen: [SANDBOX, ended('web', 0, { isOutOfMemory: true })] },
    { phase: 'Succeeded', ended: 'Completed' },
  ],
  [
    'done, with a sidecar still running',
    {
      spec: { restartPolicy: 'Never', initContainers: beside('log') },
      seen: [SANDBOX, { name: 'log' }, ended('web')],
    },
    { phase: 'Running', ended: 'Completed' },
  ],
  ['evicted', { evictionMessage: 'too much', seen: [SANDBOX, ended('web', 1)] }, { phase: 'Failed', ended: 'Error' }],
  [
    'finished, with no containers left in Docker',
    {
      status: {
        phase: 'Failed',
        containerStatuses: [{ name: 'web', state: { terminated: { reason: 'Error' } } }],
      } as never,
    },
    { phase: 'Failed', ended: 'Error' },
  ],
]

for (const [name, given, expected] of STATES)
  test(`status: ${name}`, () => {
    const status = computePodStatus(view(given), { address: '10.0.0.1' })
    const [{ state, ready } = {}] = status.containerStatuses ?? []
    const shown = { phase: status.phase, ready, waiting: state?.waiting?.reason, ended: state?.terminated?.reason }
    for (const [field, value] of Object.entries(expected)) assert.is(shown[field as keyof typeof shown], value, field)
  })

test('init containers wait with PodInitializing', () => {
  const status = computePodStatus(view({ spec: { initContainers: init('a') } }), { address: '10.0.0.1' })
  assert.is(status.initContainerStatuses?.[0]?.state?.waiting?.reason, 'PodInitializing')
})

test('an init container is ready when it has completed, and a sidecar while it runs', () => {
  const spec = { initContainers: [...beside('log'), ...init('a', 'b')] }
  const seen = [SANDBOX, { name: 'log' }, ended('a'), { name: 'b' }]
  const { initContainerStatuses = [] } = computePodStatus(view({ spec, seen }), { address: '10.0.0.1' })
  assert.equal(
    initContainerStatuses.map(({ ready }) => ready),
    [true, true, false],
  )
})

test('the Initialized condition names the init containers that have not completed', () => {
  const given = { spec: { initContainers: init('a', 'b', 'c') }, seen: [SANDBOX, ended('a')] }
  const { conditions } = computePodStatus(view(given), { address: '10.0.0.1' })
  assert.is(conditions?.find(({ type }) => type === 'Initialized')?.message, 'containers with incomplete status: [b c]')
})

test('restartCount rises when the new container starts, not when it is created', () => {
  const countOf = (state: EngineContainer['state']) =>
    computePodStatus(view({ seen: [SANDBOX, ended('web', 1), { name: 'web', attempt: 1, state }] }), {
      address: '10.0.0.1',
    }).containerStatuses?.[0]?.restartCount
  assert.equal([countOf('created'), countOf('running')], [0, 1])
})

const graceOf = (given: Given, deletedAtMs: number) => {
  const [step] = planPod({ ...view({ ...given, deleted: true }), deletedAtMs }).steps
  return step?.do === 'stop' ? step.graceSeconds : undefined
}

test('the grace period starts at the deletion, with a minimum for the last container', () => {
  const seen = [SANDBOX, { name: 'web' }]
  assert.is(graceOf({ seen }, NOW), 30)
  assert.is(graceOf({ seen }, NOW - 20_000), 10)
  assert.is(graceOf({ seen }, NOW - 40_000), 2)
  assert.is(graceOf({ seen, spec: { terminationGracePeriodSeconds: 0 } }, NOW - 40_000), 0)
})

test('a backoff is reported once', () => {
  const falls = { seen: [SANDBOX, ended('web', 1)], pauses: { web: 10_000 } }
  const status = computePodStatus(view(falls), { address: '10.0.0.1' })
  assert.match(newBackoffMessages(undefined, status).join(), /^back-off 10s restarting failed container=web/)
  assert.equal(newBackoffMessages(status, status), [])
})

test('a status is reused only while nothing that it depends on has changed', () => {
  const isReused = (before: PodView, change: Partial<PodView> = {}) =>
    areSameInputs(statusInputs(before, '10.0.0.1'), statusInputs({ ...before, nowMs: NOW + 1, ...change }, '10.0.0.1'))
  const seen = [SANDBOX, { name: 'web' }]
  const running = view({ seen })
  assert.ok(isReused(running))
  assert.not.ok(isReused(running, { pod: { ...running.pod } }))
  assert.not.ok(isReused(running, { observed: view({ seen: [SANDBOX, ended('web')] }).observed }))
  assert.not.ok(isReused(running, { health: () => ({ isStarted: true, isReady: false }) }))
  assert.not.ok(isReused(running, { evictionMessage: 'low on memory' }))
  assert.not.ok(isReused(view({ seen, spec: { activeDeadlineSeconds: 90 } })))
  assert.not.ok(isReused(view({ seen: [SANDBOX, ended('web', 1)] })))
})

test('the pod is requeued when its backoff expires', () => {
  const { requeueAtMs } = planPod(view({ seen: [SANDBOX, ended('web', 1)], pauses: { web: 10_000 } }))
  assert.is(requeueAtMs, NOW + 9_000)
})

test('a pod that has filled its ephemeral storage loses it once, after it has stopped', () => {
  const hold = { reason: 'DiskExhausted', message: 'killed', restartsAtMs: NOW + 10_000, discards: true } as const
  const plan = (seen: readonly Seen[]) => planPod({ ...view({ seen }), hold })
  assert.equal(plan([SANDBOX, { name: 'web' }]).steps.map(words), ['stop web0'])
  const stopped = plan([{ state: 'exited' }, ended('web', 137)])
  assert.equal(stopped, { steps: [{ do: 'discard', ids: ['web0'] }], requeueAtMs: hold.restartsAtMs })
  assert.equal(plan([{ state: 'exited' }, { ...ended('web', 137), isRemoved: true }]).steps, [])
})

test('a held pod is stopped without finishing, says why, and starts again when the hold ends', () => {
  const hold = { reason: 'DiskExhausted', message: 'it was filling the disk' } as const
  const plan = (given: PodView) => planPod(given).steps.map(words)
  assert.equal(plan({ ...view({ seen: [SANDBOX, { name: 'web' }] }), hold }), ['stop web0'])
  assert.equal(plan({ ...view({}), hold }), [])
  const stopped = view({ seen: [{ state: 'exited' }, ended('web', 137)] })
  assert.equal(plan({ ...stopped, hold }), [])
  const { phase, containerStatuses } = computePodStatus({ ...stopped, hold }, { address: '10.0.0.1' })
  assert.equal([phase, containerStatuses?.[0]?.state], ['Running', { waiting: hold }])
  assert.equal(plan(stopped), ['make sandbox #1'])
})

test('the init and debug containers that have finished in a held pod remain terminated', () => {
  const spec = { initContainers: init('setup'), ephemeralContainers: init('debug') } as Partial<Pod['spec']>
  const stopped = view({ spec, seen: [{ state: 'exited' }, ended('setup'), ended('debug'), ended('web')] })
  const status = computePodStatus(
    { ...stopped, hold: { reason: 'DiskExhausted' as const, message: 'it was filling the disk' } },
    { address: '10.0.0.1' },
  )
  const lists = [status.initContainerStatuses, status.ephemeralContainerStatuses, status.containerStatuses]
  const states = lists.flatMap((list) => Object.keys(list?.[0]?.state ?? {}))
  assert.equal(states, ['terminated', 'terminated', 'waiting'])
})

test.run()
