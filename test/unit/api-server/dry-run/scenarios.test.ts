/** What `flotilla simulate` and `flotilla drain --dry-run` predict. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type EtcdMember, simulate } from '../../../../api-server/dry-run/scenarios.ts'
import { describeImpact, type Impact, type SimulationQuery } from '../../../../lib/domain/workloads/simulation.ts'
import {
  apartFrom,
  budget,
  copyOn,
  host,
  inDefault,
  ownedBy,
  replicated,
  runningPod,
  runningUnit,
  spreadOver,
  storeOf,
} from '../../../support/objects/running-objects.ts'
import { ingress, inNamespace } from '../../../support/objects/workload-objects.ts'

const test = suite('simulation scenarios')
const THREE = [host('m1', { zone: 'a' }), host('m2', { zone: 'b' }), host('m3', { zone: 'b' })]
const TWO = THREE.slice(0, 2)
const LOSE_M1: SimulationQuery = { scenario: 'failure', machines: ['m1'] }
const DRAIN_M1: SimulationQuery = { scenario: 'drain', machines: ['m1'] }

/** Unless the objects say otherwise, the server runs on none of the machines. */
const run = (query: SimulationQuery, objects: readonly object[], etcd: EtcdMember[] = []) =>
  simulate(query, storeOf([servers(99), ...objects.flat()]), etcd, new AbortController().signal)
const summarize = ({ findings }: Impact) =>
  findings
    .filter(({ effect }) => effect !== 'controlPlane')
    .map(({ object, effect, isDegraded, to }) =>
      [object?.name, isDegraded ? 'degraded' : effect, to].filter(Boolean).join(' '),
    )
    .sort()

const web = (machines: string[], pod = {}) => replicated('ReplicaSet', 'web', machines, pod)
const unreachable = (fields = {}) => ({
  tolerations: [{ key: 'node.kubernetes.io/unreachable', operator: 'Exists', ...fields }],
})
const urgent = { cpu: '3', priority: 100, priorityClassName: 'high' }
const endpoint = (name: string) => ({ targetRef: { kind: 'Pod', namespace: 'default', name } })
const slice = (name: string, ...pods: string[]) =>
  inDefault(
    'discovery.k8s.io/v1',
    'EndpointSlice',
    name,
    { endpoints: pods.map(endpoint) },
    { labels: { 'kubernetes.io/service-name': name } },
  )
const servers = (...numbers: number[]) =>
  inDefault('discovery.k8s.io/v1', 'EndpointSlice', 'flotilla', {
    endpoints: numbers.map((at) => ({ addresses: [`192.0.2.${at}`] })),
  })
const policy = (spec: object) => ({
  kind: 'UpdatePolicy',
  metadata: { name: 'os' },
  spec: { maxUnavailable: 1, ...spec },
})
const global = (machine: string) =>
  runningUnit(
    `log.${machine}.service`,
    machine,
    { placement: { global: true } },
    ownedBy('flotilla.dev/v1', 'Unit', 'log.service'),
  )
const exclusive = (machine: string) =>
  runningUnit('db.service', machine, { failover: 'exclusive' }, {}, { fencingToken: '1' })
const onM1 = {
  required: { nodeSelectorTerms: [{ matchExpressions: [{ key: 'zone', operator: 'In', values: ['a'] }] }] },
}
const claimed = [
  copyOn('m1', 'pvc/default/data'),
  web(['m1'], { volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }] }),
  inDefault('v1', 'PersistentVolumeClaim', 'data', { spec: { volumeName: 'pv' } }),
  {
    kind: 'PersistentVolume',
    metadata: { name: 'pv' },
    spec: { local: { path: '/d' }, nodeAffinity: onM1, claimRef: { namespace: 'default', name: 'data', uid: 'data' } },
  },
].flat()
const backup = inDefault('flotilla.dev/v1', 'VolumeBackup', 'b', {
  spec: { source: { kind: 'PersistentVolumeClaim', name: 'data' } },
  status: { phase: 'Completed', snapshotTime: '2026-01-01T00:00:00Z' },
})
const follower = (fields = {}) => runningUnit('b.service', 'm1', { placement: { machineOf: ['a.service'] }, ...fields })
const ignoreDisruption = {
  rules: [{ action: 'Ignore', onPodConditions: [{ type: 'DisruptionTarget', status: 'True' }] }],
}
const hostPath = { volumes: [{ name: 'v', hostPath: { path: '/srv' } }], container: { volumeMounts: [{ name: 'v' }] } }
const hostPort = { container: { ports: [{ hostPort: 80 }] } }
const members = (...machines: string[]) =>
  replicated(
    'StatefulSet',
    'db',
    machines,
    {},
    { volumeClaimTemplates: [{ metadata: { name: 'data' } }], template: { metadata: { labels: { app: 'db' } } } },
  )
const withMetadata = (objects: ReturnType<typeof members>, name: string, more: object) =>
  objects.map((each) => (each.metadata.name === name ? { ...each, metadata: { ...each.metadata, ...more } } : each))
const declared = withMetadata(members('m1', 'm2'), 'db', { annotations: { 'flotilla.dev/claims': 'replicas' } })
const leaderRecord = inDefault('v1', 'Endpoints', 'primary', {}, { annotations: { leader: 'db-0' } })
const selectedBy = (selector: object) => [
  withMetadata(declared, 'db-0', { labels: selector }),
  inDefault('v1', 'Service', 'primary', { spec: { selector } }),
  slice('primary', 'db-0'),
]

const FAILURES: [what: string, objects: object[], expected: string[], reason?: string][] = [
  ['a replica moves', web(['m1', 'm2']), ['web-0 moves m2']],
  ['a pod without a controller stays', [runningPod('bare', 'm1')], ['bare down'], 'no controller'],
  ['a StatefulSet waits', replicated('StatefulSet', 'db', ['m1']), ['db-0 down'], 'StatefulSet'],
  ['members may be shards', members('m1', 'm2'), ['db-0 down'], 'may be a shard'],
  ['declared replicas', declared, ['db-0 degraded'], '1 of 2 replicas'],
  [
    'members within their budget',
    [members('m1', 'm2', 'm2'), budget('db', { maxUnavailable: 1 })],
    ['db budget', 'db-0 degraded'],
  ],
  [
    'members without their quorum',
    [members('m1', 'm1', 'm2'), budget('db', { maxUnavailable: 1 })],
    ['db budget', 'db-0 down', 'db-1 down'],
    'budget needs 2',
  ],
  [
    'the leader writes the Endpoints',
    [declared, slice('primary', 'db-0'), leaderRecord],
    ['db-0 degraded', 'primary interrupted'],
  ],
  ['a user wrote the Endpoints', [declared, slice('primary', 'db-0')], ['db-0 degraded', 'primary noEndpoint']],
  [
    'no leader is elected without the API',
    [servers(1), declared, slice('primary', 'db-0'), leaderRecord],
    ['db-0 degraded', 'primary noEndpoint', 'store down'],
  ],
  ['a Service selects a role', selectedBy({ role: 'master' }), ['db-0 degraded', 'primary interrupted']],
  [
    'a Service selects one member',
    selectedBy({ 'statefulset.kubernetes.io/pod-name': 'db-0' }),
    ['db-0 degraded', 'primary noEndpoint'],
  ],
  [
    'per-machine instances stop',
    [replicated('DaemonSet', 'd', ['m1', 'm2']), global('m1'), global('m2')],
    ['d-0 stops', 'log.m1.service stops'],
  ],
  ['the last per-machine instance is down', [global('m1')], ['log.m1.service down']],
  ['a toleration delays the move', web(['m1'], unreachable({ tolerationSeconds: 300 })), ['web-0 moves m2'], '300 s'],
  ['an unlimited toleration prevents it', web(['m1'], unreachable()), ['web-0 down'], 'tolerates'],
  ['a template with a nodeName', web(['m1'], { nodeName: 'm1' }), ['web-0 down'], 'nodeName'],
  ['a lack of capacity', web(['m1', 'm2'], { cpu: '3' }), ['web-0 degraded'], 'insufficient cpu'],
  ['a host port', web(['m1', 'm2'], hostPort), ['web-0 degraded']],
  ['anti-affinity', web(['m1', 'm2'], apartFrom('web')), ['web-0 degraded'], 'podAntiAffinity'],
  ['spread ignores the lost zone', web(['m1', 'm2'], spreadOver('zone', 'web')), ['web-0 moves m2']],
  [
    'preemption',
    [web(['m1'], urgent), replicated('ReplicaSet', 'low', ['m2'], { cpu: '3' })],
    ['low-0 down', 'web-0 moves m2'],
  ],
  [
    'a budget prevents preemption',
    [web(['m1'], urgent), replicated('ReplicaSet', 'low', ['m2'], { cpu: '3' }), budget('low', { minAvailable: 1 })],
    ['web-0 down'],
  ],
  ['a Job retries', replicated('Job', 'j', ['m1']), ['j-0 moves m2']],
  [
    'a Job fails as a whole',
    replicated('Job', 'j', ['m1', 'm2'], {}, { backoffLimit: 0 }),
    ['j-0 down', 'j-1 down'],
    'backoff limit',
  ],
  [
    'a Job ignores the disruption',
    replicated('Job', 'j', ['m1'], {}, { backoffLimit: 0, podFailurePolicy: ignoreDisruption }),
    ['j-0 moves m2'],
  ],
  ['a Job waits for termination', replicated('Job', 'j', ['m1'], {}, { podReplacementPolicy: 'Failed' }), ['j-0 down']],
  ['an exclusive unit moves', [exclusive('m1')], ['db.service moves m2']],
  [
    'an unfenced one does not',
    [runningUnit('db.service', 'm1', { failover: 'exclusive' })],
    ['db.service down'],
    'fencing',
  ],
  ['MachineOf', [runningUnit('a.service', 'm1'), follower()], ['a.service moves m2', 'b.service moves m2']],
  [
    'a follower without failover',
    [runningUnit('a.service', 'm1'), follower({ failover: 'none' })],
    ['a.service moves m2', 'b.service down'],
  ],
  [
    'a target without failover',
    [runningUnit('a.service', 'm1', { failover: 'none' }), follower()],
    ['a.service down', 'b.service down'],
  ],
  [
    'Conflicts',
    [runningUnit('a.service', 'm1', { placement: { conflicts: ['b.*'] } }), runningUnit('b.service', 'm2')],
    ['a.service down'],
  ],
  ['a local volume', claimed, ['data onlyCopy', 'web-0 down'], 'on another machine'],
  ['a local volume with a backup', [claimed, backup], ['data backedUp', 'web-0 down']],
  ['a writable host path', web(['m1'], hostPath), ['web-0 moves m2', 'web-0 onlyCopy'], 'its hostPath /srv'],
  [
    'the state of a unit',
    [runningUnit('a.service', 'm1', { content: '[Service]\nStateDirectory=a\n' }), copyOn('m1', 'unit/a.service')],
    ['a.service moves m2', 'a.service onlyCopy'],
    'its state stays behind',
  ],
  [
    'Services and Ingresses',
    [
      runningPod('bare', 'm1'),
      web(['m1', 'm2']),
      slice('gone', 'bare'),
      slice('gap', 'bare', 'web-0'),
      slice('up', 'web-0', 'web-1'),
      inNamespace('default', ingress('site', 'gone')),
    ],
    ['bare down', 'gap interrupted', 'gone noEndpoint', 'site noEndpoint', 'web-0 moves m2'],
  ],
  [
    'the only server',
    [servers(1), web(['m1']), exclusive('m2')],
    ['db.service down', 'store down', 'web-0 down'],
    'control plane',
  ],
]
const DRAINS: typeof FAILURES = [
  [
    'a StatefulSet moves and a bare pod stays',
    [replicated('StatefulSet', 'db', ['m1']), runningPod('bare', 'm1')],
    ['bare stays', 'db-0 moves m2'],
  ],
  ['a Job counts the eviction', replicated('Job', 'j', ['m1'], {}, { backoffLimit: 0 }), ['j-0 down'], 'backoff limit'],
  [
    'a Job ignores the eviction',
    replicated('Job', 'j', ['m1'], {}, { backoffLimit: 0, podFailurePolicy: ignoreDisruption }),
    ['j-0 moves m2'],
  ],
  ['a budget with room', [web(['m1', 'm1']), budget('web', { minAvailable: 1 })], ['web-0 moves m2', 'web-1 moves m2']],
  [
    'a budget without room',
    [web(['m1', 'm2']), budget('web', { minAvailable: 2 })],
    ['web budget', 'web-0 blocked'],
    'needs 2',
  ],
  [
    'a replacement that does not fit uses up the budget',
    [web(['m1', 'm1', 'm2'], { cpu: '2100m' }), budget('web', { maxUnavailable: 1 })],
    ['web budget', 'web-0 degraded', 'web-1 blocked'],
  ],
  [
    'a budget of units',
    [runningUnit('a.service', 'm1', {}, { labels: { app: 'a' } }), budget('a', { minAvailable: 1 })],
    ['a budget', 'a.service blocked'],
  ],
  [
    'a pod that would come back',
    web(['m1'], { tolerations: [{ operator: 'Exists' }] }),
    ['web-0 blocked'],
    'same machine',
  ],
]
for (const [query, rows] of [
  [LOSE_M1, FAILURES],
  [DRAIN_M1, DRAINS],
] as const)
  for (const [what, objects, expected, reason = ''] of rows)
    test(`${query.scenario}: ${what}`, async () => {
      const [impact] = (await run(query, [...TWO, ...objects])) as [Impact]
      assert.equal(summarize(impact), expected)
      assert.is(impact.ok, !/down|blocked|noEndpoint/.test(expected.join()))
      assert.ok(JSON.stringify(impact).includes(reason), JSON.stringify(impact))
    })

test('cordoned and lost machines receive nothing', async () => {
  const machines = [host('m1'), host('m2', {}, { spec: { unschedulable: true } }), host('m3', {}, { ready: 'Unknown' })]
  assert.equal((await run(LOSE_M1, [...machines, web(['m1'])])).map(summarize), [['web-0 down']])
})

test('pods stay when most of a zone is lost, and move when all of it is', async () => {
  const query: SimulationQuery = { scenario: 'failure', machines: ['m1', 'm2', 'm3'] }
  const lost = ['m1', 'm2', 'm3'].map((name) => host(name))
  assert.equal((await run(query, [...lost, host('m4'), web(['m3'])])).map(summarize), [['web-0 down']])
  assert.equal((await run(query, [...lost, host('m4', { zone: 'b' }), web(['m3'])])).map(summarize), [
    ['web-0 moves m4'],
  ])
})

test('etcd keeps its quorum unless a member is already unreachable', async () => {
  const members = (...responses: boolean[]) =>
    responses.map((each, at) => ({
      name: `s${at}`,
      role: 'member',
      answers: each,
      peerUrls: [`https://192.0.2.${at + 1}:2380`],
    }))
  const messages = async (etcd: EtcdMember[]) =>
    (await run(LOSE_M1, THREE, etcd)).map(({ ok, findings }) => `${ok} ${findings[0]?.message}`)
  assert.equal(await messages(members(true, true, true)), ['true etcd keeps its quorum, with 2 of 3 members'])
  assert.match((await messages(members(true, true, false))).join(), 'false etcd loses its quorum, with 1 of 3')
  const byName = { name: 'm1-0a1b2c', role: 'leader', answers: true, peerUrls: ['https://etcd.example:2380'] }
  assert.match((await messages([byName])).join(), 'false etcd loses its quorum, with 0 of 1')
})

test('each machine is lost from the same starting point', async () => {
  const objects = [
    ...THREE,
    web(['m1'], urgent),
    replicated('ReplicaSet', 'low', ['m2', 'm3'], { cpu: '3' }),
    replicated('Job', 'j', ['m1', 'm2'], {}, { backoffLimit: 0 }),
    runningUnit('a.service', 'm1'),
    follower(),
  ]
  const separately = await Promise.all(
    ['m1', 'm2', 'm3'].map((name) => run({ scenario: 'failure', machines: [name] }, objects)),
  )
  assert.equal((await run({ scenario: 'each' }, objects)).map(summarize), separately.flat().map(summarize))
})

test('an update carries moves from step to step, and pinned workloads return', async () => {
  const steps = await run({ scenario: 'update' }, [
    ...TWO,
    claimed,
    runningUnit('a.service', 'm1'),
    runningUnit('b.service', 'm2'),
  ])
  const [first, second] = steps.map(({ machines }) => machines.join())
  const moved = steps.map((step) => summarize(step).filter((line) => line.includes('moves')))
  assert.equal([moved[0]?.length, moved[1]], [1, [`a.service moves ${first}`, `b.service moves ${first}`]])
  assert.equal(
    steps.map(({ ok }) => ok),
    [first !== 'm1', second !== 'm1'],
  )
})

test('an update follows the limits of its policy', async () => {
  const sizes = async (...objects: object[]) =>
    (await run({ scenario: 'update' }, [...THREE, ...objects])).map(({ machines, ok }) => `${machines.length} ${ok}`)
  assert.equal(await sizes(policy({ maxUnavailable: 2 })), ['2 true', '1 true'])
  assert.equal(await sizes(policy({ strategy: 'off' })), [])
  assert.equal(await sizes(policy({ strategy: 'immediate' }), web(['m1'])), ['3 false'])
  assert.equal(await sizes(policy({}), servers(1, 2)), ['1 true', '2 false'])
  assert.equal(await sizes(policy({}), host('m4', {}, { ready: 'Unknown' })), ['3 false'])
})

test('a claim counts as replicated only if that is declared and a member is left', async () => {
  const claims = ['m1', 'm2'].flatMap((machine, ordinal) => [
    copyOn(machine, `pvc/default/data-db-${ordinal}`),
    inDefault('v1', 'PersistentVolumeClaim', `data-db-${ordinal}`, { spec: { volumeName: `pv${ordinal}` } }),
  ])
  const effectOf = async (query: SimulationQuery, set: object[]) => {
    const [impact] = await run(query, [THREE, set, claims])
    return impact?.findings.find(({ object }) => object?.name === 'data-db-0')?.effect
  }
  assert.is(await effectOf(LOSE_M1, declared), 'replicated')
  assert.is(await effectOf(DRAIN_M1, declared), 'replicated')
  assert.is(await effectOf(LOSE_M1, members('m1', 'm2')), 'onlyCopy')
  assert.is(await effectOf({ scenario: 'failure', machines: ['m1', 'm2'] }, declared), 'onlyCopy')
})

test('a budget that the drain uses up is not said to block it', async () => {
  const [impact] = await run(DRAIN_M1, [THREE, claimed, budget('web', { maxUnavailable: 1 })])
  const sections = describeImpact(impact as Impact).map(([heading]) => heading)
  assert.equal(
    sections.filter((heading) => /budget|block/i.test(heading)),
    ['Budgets that would afterward allow no further eviction'],
  )
})

test.run()
