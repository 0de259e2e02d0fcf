import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { LABEL } from '../../../../crds/keys/containers.ts'
import { type EngineContainer, NOT_STARTED } from '../../../../node-agent/pods/engine-container.ts'
import { observedPods } from '../../../../node-agent/pods/observed-pod.ts'
import type { PodView } from '../../../../node-agent/pods/plan.ts'
import { statusDelayedUntil } from '../../../../node-agent/pods/status-delay.ts'

const test = suite("pods: reporting a new pod's address")

const startedAt = '2030-01-01T00:00:00Z'
const STARTED_MS = Date.parse(startedAt)
const RUNNING = { state: 'running', startedAt } as const
const POD = {
  metadata: { name: 'p', uid: 'u' },
  spec: { containers: [{ name: 'web' }], restartPolicy: 'Always' },
  status: { phase: 'Pending', startTime: startedAt },
}

function observe(web: Partial<EngineContainer> = {}) {
  const created = { ...NOT_STARTED, image: '', imageId: '' }
  const labels = { [LABEL.uid]: 'u', [LABEL.attempt]: '0' }
  return observedPods([
    { ...created, ...RUNNING, id: 'sandbox', labels },
    { ...created, ...web, id: 'web', labels: { ...labels, [LABEL.container]: 'web' } },
  ]).get('u')
}

function view(changes: object = {}): PodView {
  const starting = { pod: POD, observed: observe(), startFailures: new Map(), nowMs: STARTED_MS + 100 }
  return { ...starting, ...changes } as unknown as PodView
}

test('it waits for the first container, for at most two seconds', () => {
  assert.is(statusDelayedUntil(view(), false), STARTED_MS + 2_000)
  assert.is(statusDelayedUntil(view({ nowMs: STARTED_MS + 2_000 }), false), undefined)
})

test('it does not wait in a fleet with NetworkPolicies', () => {
  assert.is(statusDelayedUntil(view(), true), undefined)
})

for (const [situation, changes] of Object.entries({
  'a container runs': { observed: observe(RUNNING) },
  'a start has failed': { startFailures: new Map([['web', { reason: 'ErrImagePull' }]]) },
  'the pod is evicted': { evictionMessage: 'low on memory' },
  'the admission is not recorded': { pod: { ...POD, status: { phase: 'Pending' } } },
  'the status has an earlier address': { pod: { ...POD, status: { ...POD.status, podIP: '10.1.0.2' } } },
  'the pod has a DNS name': { pod: { ...POD, spec: { ...POD.spec, subdomain: 'db' } } },
  'the clock was set back': { nowMs: STARTED_MS - 60_000 },
}))
  test(`it does not wait if ${situation}`, () => {
    assert.is(statusDelayedUntil(view(changes), false), undefined)
  })

test.run()
