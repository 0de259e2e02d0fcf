/** Placement rules for Pods. The rules for Units are tested in rules.test.ts. */

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Action, plan } from '../../../../controllers/scheduler/plan.ts'
import { asUnits } from '../../../../controllers/scheduler/pods.ts'
import type { Storage } from '../../../../controllers/scheduler/volume-claims.ts'
import { CONFIG_HASH } from '../../../../crds/keys/compose.ts'
import { DIRECTORY_PROVISIONER } from '../../../../crds/keys/volumes.ts'
import { MANAGED_BY, MANAGED_BY_LABEL, SERVICE_LABEL } from '../../../../crds/kubernetes/compose-labels.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { PROVISIONER_ANNOTATION } from '../../../../crds/machine/volume-directories.ts'
import { serviceLabels } from '../../../../lib/domain/compose/names.ts'
import { machine, withFault } from '../../../support/objects/objects.ts'

const test = suite('placement of pods')

interface Facts {
  readonly spec?: Machine['spec']
  readonly pods?: string
  readonly hasDocker?: boolean
}

function host(name: string, zone: string, { pods = '5', hasDocker = true, ...facts }: Facts = {}): Machine {
  const object = machine(name, facts)
  return {
    ...object,
    metadata: { ...object.metadata, labels: { zone, cpus: name.slice(1) } },
    status: { ...object.status, allocatable: { cpu: '2', ...(hasDocker && { pods }) } },
  }
}

const pod = (name: string, spec: object = {}, labels: Readonly<Record<string, string>> = {}, namespace = 'default') =>
  ({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, namespace, labels, resourceVersion: '1' },
    spec: { containers: [{ name: 'main' }], ...spec },
  }) as unknown as Pod

const on = (nodeName: string) => ({ nodeName })
const WEB = { app: 'web' }
const web = { labelSelector: { matchLabels: WEB } }
const nodes = (...nodeSelectorTerms: readonly object[]) => ({
  affinity: { nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms } } },
})
const has = (key: string, operator: string, ...values: readonly string[]) => ({ key, operator, values })
const matching = (operator: string, ...values: readonly string[]) => ({
  labelSelector: { matchExpressions: [has('app', operator, ...values)] },
})
const near = (term: object) => ({
  affinity: { podAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [{ topologyKey: 'zone', ...term }] } },
})
const apart = (term: object) => ({
  affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [{ topologyKey: 'zone', ...term }] } },
})
const rather = (kind: 'podAffinity' | 'podAntiAffinity') => ({
  affinity: {
    [kind]: {
      preferredDuringSchedulingIgnoredDuringExecution: [
        { weight: 10, podAffinityTerm: { topologyKey: 'zone', ...web } },
      ],
    },
  },
})
const port = (hostPort: number, more: object = {}) => ({
  containers: [{ name: 'main', ports: [{ containerPort: 80, hostPort, ...more }] }],
})
const spread = (term: object = {}) => ({
  topologySpreadConstraints: [{ topologyKey: 'zone', maxSkew: 1, whenUnsatisfiable: 'DoNotSchedule', ...web, ...term }],
})

const replica = (revision: string) => ({
  [MANAGED_BY_LABEL]: MANAGED_BY,
  [SERVICE_LABEL]: 'web',
  'pod-template-hash': revision,
})
const BUSY_M2 = [pod('x', on('m2')), pod('y', on('m2'))]

const TWO = [host('m1', 'a'), host('m2', 'a')]
const THREE = [host('m1', 'a'), host('m2', 'a'), host('m3', 'b')]
const CORDON = { spec: { unschedulable: true } }

const brief = (action: Action): string =>
  action.do === 'explain'
    ? `${action.unit.metadata.name.replace('pod/default/', '')}: ${action.reason.replace(/^.*?: /, '')}`
    : `${action.unit.metadata.name.replace('pod/default/', '')} ${action.do} ${action.machine}`

type Row = readonly [title: string, pods: readonly Pod[], expect: readonly string[], machines?: readonly Machine[]]

const rows: readonly Row[] = [
  [
    'Compose replicas prefer different machines, even a busier one',
    [...BUSY_M2, pod('a', on('m1'), replica('1')), pod('p', {}, replica('1'))],
    ['p bind m2'],
    TWO,
  ],
  [
    'a Compose replica of an earlier revision does not count',
    [...BUSY_M2, pod('a', on('m1'), replica('1')), pod('p', {}, replica('2'))],
    ['p bind m1'],
    TWO,
  ],
  ['nodeSelector', [pod('p', { nodeSelector: { zone: 'b' } })], ['p bind m3']],
  [
    'machines have the standard node labels',
    [
      pod('p', { nodeSelector: { 'kubernetes.io/os': 'linux', 'kubernetes.io/hostname': 'm2' } }),
      pod('old', { nodeSelector: { 'beta.kubernetes.io/os': 'linux' } }),
    ],
    ['old bind m1', 'p bind m2'],
  ],
  ['a bound pod stays when the labels change', [pod('p', { nodeSelector: { zone: 'c' }, ...on('m1') })], []],
  [
    'nodeAffinity: any of its terms',
    [pod('p', nodes({ matchExpressions: [has('zone', 'In', 'c')] }, { matchExpressions: [has('cpus', 'Gt', '2')] }))],
    ['p bind m3'],
  ],
  ['by name', [pod('p', nodes({ matchFields: [has('metadata.name', 'In', 'm2')] }))], ['p bind m2']],
  [
    'unmet nodeAffinity terms are reported',
    [pod('p', nodes({ matchExpressions: [has('zone', 'In', 'b')], matchFields: [has('metadata.name', 'In', 'm1')] }))],
    [
      'p: m1: lacks label zone=b; m2: its nodeAffinity requires metadata.name=m1; m3: its nodeAffinity requires metadata.name=m1',
    ],
  ],
  [
    'preferred, the heavier term wins',
    [
      pod('p', {
        affinity: {
          nodeAffinity: {
            preferredDuringSchedulingIgnoredDuringExecution: [
              { weight: 1, preference: { matchExpressions: [has('cpus', 'In', '1')] } },
              { weight: 9, preference: { matchExpressions: [has('cpus', 'In', '2')] } },
            ],
          },
        },
      }),
    ],
    ['p bind m2'],
  ],
  ['podAffinity: a machine with a matching pod', [pod('there', on('m3'), WEB), pod('p', near(web))], ['p bind m3']],
  ['the first pod of a self-affine group goes anywhere', [pod('p', near(web), WEB)], ['p bind m1']],
  [
    'pods in other namespaces do not match',
    [pod('there', on('m3'), WEB, 'other'), pod('p', near(web))],
    [
      'p: m1: does not satisfy its podAffinity for topology key zone; m2: does not satisfy its podAffinity for topology key zone; m3: does not satisfy its podAffinity for topology key zone',
    ],
  ],
  [
    'pods in listed namespaces match',
    [pod('there', on('m3'), WEB, 'other'), pod('p', near({ ...web, namespaces: ['other'] }))],
    ['p bind m3'],
  ],
  [
    'podAntiAffinity: a machine without a matching pod',
    [pod('there', on('m1'), WEB), pod('p', apart(web))],
    ['p bind m3'],
  ],
  ['anti-affinity is symmetric', [pod('there', { ...apart(web), ...on('m1') }), pod('p', {}, WEB)], ['p bind m3']],
  [
    'anti-affinity is symmetric for a selector that requires no single value',
    [pod('there', { ...apart(matching('In', 'db', 'web')), ...on('m1') }), pod('p', {}, WEB)],
    ['p bind m3'],
  ],
  [
    'anti-affinity sees the pods placed in the same round',
    ['a', 'b'].map((name) => pod(name, apart(matching('In', 'web')), WEB)),
    ['a bind m1', 'b bind m3'],
  ],
  ['rather near', [pod('there', on('m3'), WEB), pod('p', rather('podAffinity'))], ['p bind m3']],
  [
    'rather apart',
    [pod('there', on('m3'), WEB), pod('more', on('m1')), pod('p', rather('podAntiAffinity'))],
    ['p bind m2'],
  ],
  [
    'a host port admits one pod',
    [pod('a', port(80)), pod('b', port(80)), pod('c', port(81))],
    ['a bind m1', 'b bind m2', 'c bind m3'],
  ],
  [
    'host ports conflict by protocol and address',
    [
      pod('there', { ...port(80), ...on('m1') }),
      pod('a', port(80, { protocol: 'UDP' })),
      pod('b', port(80, { hostIP: '127.0.0.1' })),
    ],
    ['a bind m1', 'b: m1: port 80/TCP is taken'],
    [host('m1', 'a')],
  ],
  [
    'spreading counts pods by label, regardless of their owner',
    [pod('x', on('m1'), WEB), pod('y', on('m3'), WEB), pod('z', on('m2'), WEB), pod('p', spread(), WEB)],
    ['p bind m3'],
  ],
  [
    'fewer domains than minDomains count as an empty domain',
    [pod('x', on('m1'), WEB), pod('y', on('m3'), WEB), pod('p', spread({ minDomains: 3 }), WEB)],
    [
      'p: m1: zone=a would have more than 1 above the smallest domain; m2: zone=a would have more than 1 above the smallest domain; m3: zone=b would have more than 1 above the smallest domain',
    ],
  ],
  [
    'ScheduleAnyway prefers an even spread',
    [pod('x', on('m1'), WEB), pod('y', on('m3')), pod('p', spread({ whenUnsatisfiable: 'ScheduleAnyway' }), WEB)],
    ['p bind m3'],
  ],
  [
    'higher priority is scheduled first',
    [pod('a'), pod('b', { priority: 1 }), pod('c', { priority: 2 })],
    ['a: m1: has reached its pod limit', 'b: m1: has reached its pod limit', 'c bind m1'],
    [host('m1', 'a', { pods: '1' })],
  ],
  [
    'a machine without Docker gets no pod',
    [pod('p')],
    ['p: m1: has no Docker available to run pods'],
    [host('m1', 'a', { hasDocker: false })],
  ],
  [
    'a machine with a failed disk gets no pod',
    [pod('p')],
    ['p: m1: has a failed disk (ReadOnly)'],
    [withFault(host('m1', 'a'), 'disk')],
  ],
  [
    'a machine with a failed Docker gets no pod',
    [pod('p')],
    ['p: m1: cannot manage containers (Docker is not working)'],
    [withFault(host('m1', 'a'), 'docker')],
  ],
  ['a cordoned machine gets no pod', [pod('p')], ['p: m1: cordoned'], [host('m1', 'a', CORDON)]],
  [
    'a pod can tolerate a cordon',
    [pod('p', { tolerations: [{ key: 'node.kubernetes.io/unschedulable', operator: 'Exists' }] })],
    ['p bind m1'],
    [host('m1', 'a', CORDON)],
  ],
]

const claiming = (claimName: string) => ({ volumes: [{ name: 'v', persistentVolumeClaim: { claimName } }] })
const annotations = { [PROVISIONER_ANNOTATION]: DIRECTORY_PROVISIONER }
const claims = new Map(
  Object.entries({
    'default/fresh': { metadata: { annotations }, spec: {} },
    'default/bound': { metadata: {}, spec: { volumeName: 'v2' } },
    'default/foreign': { metadata: {}, spec: {} },
  }),
)
const onSecond = { matchFields: [has('metadata.name', 'In', 'm2')] }
const volumes = new Map([
  ['v2', { metadata: {}, spec: { nodeAffinity: { required: { nodeSelectorTerms: [onSecond] } } } }],
])
const storage = { claims, volumes: { get: (name: string) => volumes.get(name), list: () => [] } } as unknown as Storage

for (const [title, pods, expect] of [
  ['to the machine of its volume', [pod('p', claiming('bound'))], ['p bind m2']],
  [
    'to the machine of another pod with that claim',
    [pod('a', { ...claiming('fresh'), ...on('m3') }), pod('p', claiming('fresh'))],
    ['p bind m3'],
  ],
  [
    'to the same machine as another new pod',
    [pod('a', claiming('fresh')), pod('b', claiming('fresh'))],
    ['a bind m1', 'b bind m1'],
  ],
] as const)
  test(`a pod with a claim goes ${title}`, () => {
    const units = asUnits(pods, storage)
    assert.equal(plan({ units, machines: THREE, assumed: new Map() }).map(brief), expect)
  })

for (const [claim, why] of [
  ['missing', /default\/missing does not exist/],
  ['foreign', /default\/foreign has no volume/],
] as const)
  test(`a pod waits while its claim is ${claim}`, () => {
    const [action] = plan({ units: asUnits([pod('p', claiming(claim))], storage), machines: THREE, assumed: new Map() })
    assert.match(action ? brief(action) : '', why)
  })

for (const [title, pods, expect, machines = THREE] of rows)
  test(title, () => {
    assert.equal(plan({ units: asUnits(pods), machines, assumed: new Map() }).map(brief), expect)
  })

test('a machine that has pulled the image of a template attracts one of its pods', () => {
  const plain = host('m2', 'a')
  const machines = [host('m1', 'a'), { ...plain, status: { ...plain.status, preparedTemplates: ['default/abc'] } }]
  const replica = (name: string, spec: object = {}, namespace = 'default'): Pod => {
    const object = pod(name, spec, {}, namespace)
    return { ...object, metadata: { ...object.metadata, annotations: { [CONFIG_HASH]: 'abc' } } }
  }
  const place = (...pods: Pod[]): unknown[] =>
    plan({ units: asUnits(pods), machines, assumed: new Map() }).flatMap((action) =>
      action.do === 'bind' ? [action.machine] : [],
    )
  assert.equal(place(pod('load', on('m2')), replica('first')), ['m2'])
  assert.equal(place(replica('first', on('m2')), replica('second')), ['m1'])
  assert.equal(place(replica('stranger', {}, 'other')), ['m1'])
})

test("a machine that keeps a service's files attracts one of its pods", () => {
  const plain = host('m2', 'a')
  const machines = [host('m1', 'a'), { ...plain, status: { ...plain.status, containerFiles: ['default/Service/db'] } }]
  const replica = (name: string, spec: object = {}): Pod => pod(name, spec, serviceLabels('default', 'db'))
  const place = (...pods: Pod[]): unknown[] =>
    plan({ units: asUnits(pods), machines, assumed: new Map() }).flatMap((action) =>
      action.do === 'bind' ? [action.machine] : [],
    )
  assert.equal(place(pod('load', on('m2')), replica('first')), ['m2'])
  assert.equal(place(replica('first', on('m2')), replica('second')), ['m1'])
})

test("a replica's files attract the pod of a restart, but not the replacement of an evicted pod", () => {
  const plain = host('m2', 'a')
  const containerFiles = ['default/Service/web@old']
  const machines = [host('m1', 'a'), { ...plain, status: { ...plain.status, containerFiles } }]
  const place = (hash: string): unknown[] => {
    const replica = pod('next', {}, { ...serviceLabels('default', 'web'), 'pod-template-hash': hash })
    const actions = plan({ units: asUnits([pod('load', on('m2')), replica]), machines, assumed: new Map() })
    return actions.flatMap((action) => (action.do === 'bind' ? [action.machine] : []))
  }
  assert.equal([place('new'), place('old')], [['m2'], ['m1']])
})

test.run()
