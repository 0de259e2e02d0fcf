/** Defaults and validation of the kinds in typical install manifests. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { CORE_KINDS } from '../../../../crds/index.ts'
import type { ApiObject, Kind } from '../../../../crds/kind/kind.ts'
import { cell, take } from './shared/support.ts'

const test = suite('kinds of install files')

function kindOf(name: string, version = 'v1'): Kind {
  const found = CORE_KINDS.find(
    (kind) => kind.kind === name && kind.version === version && kind.group !== 'events.k8s.io',
  )
  if (found === undefined) throw new Error(`no kind ${name}`)
  return found
}

const containers = [{ name: 'c', image: 'nginx' }]
const template = (spec: object = {}) => ({ metadata: { labels: { app: 'web' } }, spec: { containers, ...spec } })
const selector = { matchLabels: { app: 'web' } }
const specOf = ({ object }: { readonly object: ApiObject }) => object.spec as Record<string, unknown>

test('a Deployment and its pod template get the Kubernetes defaults', () => {
  const taken = take(kindOf('Deployment'), { spec: { selector, template: template() } })
  assert.equal(taken.refused, [])
  const { replicas, strategy, revisionHistoryLimit, progressDeadlineSeconds, template: pod } = specOf(taken)
  assert.equal([replicas, revisionHistoryLimit, progressDeadlineSeconds], [1, 10, 600])
  assert.equal(strategy, { type: 'RollingUpdate', rollingUpdate: { maxSurge: '25%', maxUnavailable: '25%' } })
  const { spec } = pod as { spec: Record<string, unknown> }
  assert.equal(
    [spec.restartPolicy, spec.dnsPolicy, spec.schedulerName],
    ['Always', 'ClusterFirst', 'default-scheduler'],
  )
})

const CLAIM = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } }
const job = (spec: object = {}) => ({ template: { spec: { containers, restartPolicy: 'Never', ...spec } } })
const path = (fields: object) => ({ rules: [{ http: { paths: [fields] } }] })
const backend = { service: { name: 'web', port: { number: 80 } } }
const hook = {
  name: 'a.b.example',
  sideEffects: 'None',
  admissionReviewVersions: ['v1'],
  clientConfig: { url: 'https://x' },
}

/** Kind, fields and the expected errors. */
const CASES: readonly (readonly [string, object, readonly string[]])[] = [
  [
    'Deployment',
    { spec: { selector: { matchLabels: { app: 'db' } }, template: template() } },
    ['spec.template.metadata.labels FieldValueInvalid'],
  ],
  ['Deployment', { spec: { selector: {}, template: template() } }, ['spec.selector FieldValueInvalid']],
  [
    'Deployment',
    { spec: { selector, template: template({ restartPolicy: 'Never' }) } },
    ['spec.template.spec.restartPolicy FieldValueNotSupported'],
  ],
  [
    'Deployment',
    { spec: { selector, template: template({ containers: [] }) } },
    ['spec.template.spec.containers FieldValueRequired'],
  ],
  ['Deployment', { spec: { selector, template: template(), replicas: -1 } }, ['spec.replicas FieldValueInvalid']],
  [
    'Deployment',
    { spec: { selector, template: template(), strategy: { type: 'Recreate', rollingUpdate: {} } } },
    ['spec.strategy.rollingUpdate FieldValueForbidden'],
  ],
  ['ReplicationController', { spec: { template: template() } }, []],
  ['Job', { spec: job() }, []],
  ['Job', { spec: job({ restartPolicy: 'Always' }) }, ['spec.template.spec.restartPolicy FieldValueNotSupported']],
  ['CronJob', { spec: { schedule: '*/5 0-12/2 * jan,dec mon-fri', jobTemplate: { spec: job() } } }, []],
  ['CronJob', { spec: { schedule: '@daily', jobTemplate: { spec: job() } } }, []],
  ['CronJob', { spec: { schedule: '5 24 * * *', jobTemplate: { spec: job() } } }, ['spec.schedule FieldValueInvalid']],
  ['CronJob', { spec: { schedule: '* * *', jobTemplate: { spec: job() } } }, ['spec.schedule FieldValueInvalid']],
  ['PersistentVolumeClaim', { spec: CLAIM }, []],
  ['PersistentVolumeClaim', { spec: { ...CLAIM, accessModes: [] } }, ['spec.accessModes FieldValueRequired']],
  [
    'PersistentVolumeClaim',
    { spec: { ...CLAIM, resources: {} } },
    ['spec.resources.requests.storage FieldValueRequired'],
  ],
  [
    'PersistentVolume',
    { spec: { capacity: { storage: '1Gi' }, accessModes: ['ReadWriteOnce'] } },
    ['spec FieldValueRequired'],
  ],
  ['Ingress', { spec: path({ path: '/', pathType: 'Prefix', backend }) }, []],
  ['Ingress', { spec: path({ path: '/', backend }) }, ['spec.rules[0].http.paths[0].pathType FieldValueRequired']],
  ['Ingress', { spec: {} }, ['spec FieldValueInvalid']],
  ['NetworkPolicy', { spec: { egress: [{ to: [{ ipBlock: { cidr: '10.0.0.0/8' } }] }] } }, []],
  [
    'NetworkPolicy',
    { spec: { ingress: [{ from: [{ ipBlock: { cidr: '10.0.0.0' } }] }] } },
    ['spec.ingress[0].from[0].ipBlock.cidr FieldValueInvalid'],
  ],
  ['ValidatingWebhookConfiguration', { webhooks: [hook] }, []],
  [
    'ValidatingWebhookConfiguration',
    { webhooks: [{ ...hook, sideEffects: undefined }] },
    ['webhooks[0].sideEffects FieldValueRequired'],
  ],
  ['MutatingWebhookConfiguration', { webhooks: [{ ...hook, name: 'x' }] }, ['webhooks[0].name FieldValueInvalid']],
  [
    'LimitRange',
    { spec: { limits: [{ type: 'Container', max: { cpu: '-1' } }] } },
    [
      'spec.limits[0].max.cpu FieldValueInvalid',
      'spec.limits[0].default.cpu FieldValueInvalid',
      'spec.limits[0].defaultRequest.cpu FieldValueInvalid',
    ],
  ],
  ['PriorityClass', { value: 2_000_000_000 }, ['value FieldValueForbidden']],
]

for (const [kind, fields, refused] of CASES)
  test(`${kind}: ${JSON.stringify(fields).slice(0, 120)}`, () => {
    assert.equal(take(kindOf(kind), fields).refused, refused)
  })

test('a StatefulSet may mount its claims but no undefined volume', () => {
  const volumeClaimTemplates = [
    {
      metadata: { name: 'data' },
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
    },
  ]
  const mounting = (name: string) => {
    const containers = [{ name: 'db', image: 'db:1', volumeMounts: [{ name, mountPath: '/data' }] }]
    const spec = {
      selector,
      serviceName: 'db',
      volumeClaimTemplates,
      template: { ...template(), spec: { containers } },
    }
    return take(kindOf('StatefulSet'), { spec }).refused
  }
  assert.equal(mounting('data'), [])
  assert.equal(mounting('other'), ['spec.template.spec.containers[0].volumeMounts[0].name FieldValueNotFound'])
})

test('immutable fields of a workload cannot change', () => {
  const deployment = take(kindOf('Deployment'), { spec: { selector, template: template() } }).object
  const labels = { app: 'web', tier: 'front' }
  const other = { selector: { matchLabels: labels }, template: { ...template(), metadata: { labels } } }
  assert.equal(take(kindOf('Deployment'), { spec: other }, deployment).refused, ['spec.selector FieldValueInvalid'])
  const set = { selector, template: template(), serviceName: 'db' }
  const before = take(kindOf('StatefulSet'), { spec: set }).object
  assert.equal(take(kindOf('StatefulSet'), { spec: { ...set, replicas: 3 } }, before).refused, [])
  assert.equal(take(kindOf('StatefulSet'), { spec: { ...set, serviceName: 'x' } }, before).refused, [
    'spec FieldValueForbidden',
  ])
})

test('a Job selects its pods by UID and keeps the selector on update', () => {
  const metadata = { name: 'x', uid: 'u1' }
  const created = take(kindOf('Job'), { metadata, spec: job() })
  assert.equal(specOf(created).selector, { matchLabels: { 'batch.kubernetes.io/controller-uid': 'u1' } })
  assert.equal(take(kindOf('Job'), { metadata, spec: job() }, created.object).refused, [])
  assert.equal(take(kindOf('Job'), { metadata, spec: job({ hostNetwork: true }) }, created.object).refused, [
    'spec.template FieldValueInvalid',
  ])
})

test('the v1 autoscaler is a lossless view of v2', () => {
  const { view } = kindOf('HorizontalPodAutoscaler')
  const memory = {
    type: 'Resource',
    resource: { name: 'memory', target: { type: 'Utilization', averageUtilization: 70 } },
  }
  const scaleTargetRef = { kind: 'Deployment', name: 'web' }
  const newer = take(kindOf('HorizontalPodAutoscaler', 'v2'), {
    spec: { scaleTargetRef, maxReplicas: 3, metrics: [memory] },
  })
  assert.equal(newer.refused, [])
  const older = view?.project(newer.object) as ApiObject
  const changed = { ...older, spec: { ...(older.spec as object), targetCPUUtilizationPercentage: 50 } }
  const absorbed = view?.applyToSource(newer.object, changed) as ApiObject
  const spec = absorbed.spec as { metrics: { resource: { name: string } }[] }
  assert.equal(
    spec.metrics.map(({ resource }) => resource.name),
    ['memory', 'cpu'],
  )
})

test('columns match those of Kubernetes', () => {
  const spec = {
    replicas: 3,
    selector: { matchLabels: { app: 'web' }, matchExpressions: [{ key: 'x', operator: 'Exists' }] },
    template: template(),
  }
  assert.is(cell(kindOf('Deployment'), 'Ready', { spec, status: { readyReplicas: 1 } }), '1/3')
  assert.is(cell(kindOf('Deployment'), 'Selector', { spec }), 'app=web,x')
  assert.is(cell(kindOf('CronJob'), 'Images', { spec: { jobTemplate: { spec: job() } } }), 'nginx')
})

test.run()
