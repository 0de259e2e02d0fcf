/** The effects that dry runs predict. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createPredictor } from '../../../../api-server/dry-run/predict.ts'
import type { StoreView } from '../../../../api-server/dry-run/predictor.ts'
import { Deployment, Machine, Pod, ReplicaSet, Unit } from '../../../../crds/index.ts'
import type { ApiObject, Kind } from '../../../../crds/kind/kind.ts'
import { machine, type UnitFacts, unit } from '../../../support/objects/objects.ts'

const test = suite('dry-run predictions')

type Spec = UnitFacts['spec']
const other = { content: '[Service]\nExecStart=/bin/false\n' }
const ssd = { placement: { machineSelector: { matchLabels: { disk: 'ssd' } } } }

/** Running on a machine. */
const on = (machineName: string, name: string, spec: Spec = {}, metadata: UnitFacts['metadata'] = {}) =>
  unit(name, {
    spec: { machineName, ...spec },
    status: { machineName, systemd: { activeState: 'active' } },
    metadata: { uid: name, ...metadata },
  })
const ownedBy = (kind: string, uid: string) => ({
  ownerReferences: [
    { apiVersion: kind === 'Unit' ? 'flotilla.dev/v1' : 'apps/v1', kind, name: uid, uid, controller: true },
  ],
})
const edited = ({ spec, ...rest }: Unit, change: Spec): Unit => ({
  ...rest,
  spec: { ...spec, ...change } as Unit['spec'],
})

const roomy = machine('m1')
/** Full of pods. */
const m1 = { ...roomy, status: { ...roomy.status, allocatable: { cpu: '3', pods: '100' } } }
const m2 = { ...machine('m2'), metadata: { name: 'm2', labels: { disk: 'ssd' } } }
const web = on('m1', 'web.service')
const set = unit('web@.service', { spec: { replicas: 2 }, metadata: { uid: 'set' } })
const one = on('m1', 'web@1.service', {}, ownedBy('Unit', 'set'))
const two = on('m2', 'web@2.service', {}, ownedBy('Unit', 'set'))

const template = (image: string) => ({
  metadata: { labels: { app: 'shop' } },
  spec: { containers: [{ name: 'shop', image, resources: { requests: { cpu: '1' } } }] },
})
const onlyOn = (name: string) => {
  const { metadata, spec } = template('shop:2')
  return { metadata, spec: { ...spec, nodeSelector: { 'kubernetes.io/hostname': name } } }
}
const deployment = (image: string, fields: object = {}) => ({
  apiVersion: 'apps/v1',
  kind: 'Deployment',
  metadata: { name: 'shop', namespace: 'default', uid: 'shop' },
  spec: {
    replicas: 3,
    template: template(image),
    strategy: { rollingUpdate: { maxUnavailable: 1, maxSurge: 0 } },
    ...fields,
  },
})
const replicaSet = {
  apiVersion: 'apps/v1',
  kind: 'ReplicaSet',
  metadata: { name: 'shop-a', namespace: 'default', uid: 'shop-a', ...ownedBy('Deployment', 'shop') },
  spec: { replicas: 3, template: template('shop:1') },
}
const pods = ['a', 'b', 'c'].map((name) => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name, namespace: 'default', ...ownedBy('ReplicaSet', 'shop-a') },
  spec: { ...template('shop:1').spec, nodeName: 'm1' },
}))

const STORED: ReadonlyMap<unknown, readonly unknown[]> = new Map<unknown, readonly unknown[]>([
  [Machine, [m1, m2]],
  [Unit, [web, set, one, two]],
  [Pod, pods],
  [ReplicaSet, [replicaSet]],
])

interface Entry {
  readonly name: string
  readonly namespace: string | undefined
  readonly object: ApiObject
}
const entries = new Map(
  [...STORED].map(([kind, objects]) => {
    const all = (objects as ApiObject[]).map((object): Entry => {
      const { name, namespace } = object.metadata
      return { name, namespace, object }
    })
    return [kind, all]
  }),
)
const stock: StoreView = {
  list: (kind) => entries.get(kind) ?? [],
  find: () => undefined,
  read: (stored) => (stored as Entry).object,
}
const foresee = createPredictor()

const ROWS: readonly [what: string, kind: unknown, before: unknown, after: unknown, expected: readonly string[]][] = [
  ['a new unit', Unit, undefined, unit('new.service', { spec: ssd }), ['would start new.service on m2']],
  [
    'a unit that fits nowhere',
    Unit,
    undefined,
    unit('new.service', { spec: { placement: { machineSelector: { matchLabels: { disk: 'tape' } } } } }),
    [
      'new.service would wait: 0 of 2 machines are available: m1: lacks label disk=tape; m2: lacks label disk=tape; the smallest change: kubectl label --overwrite machine m1 disk=tape',
    ],
  ],
  ['an unchanged unit', Unit, web, web, []],
  ['new content', Unit, web, edited(web, other), ['would restart web.service on m1']],
  ['new limits', Unit, web, edited(web, { resources: { limits: { memory: '1Gi' } } }), []],
  ['another place', Unit, web, edited(web, ssd), ['would move web.service from m1 to m2']],
  ['a stop', Unit, web, edited(web, { desiredState: 'inactive' }), ['would stop web.service on m1']],
  ['a deletion', Unit, web, undefined, ['would stop web.service on m1']],
  [
    'new content of a set',
    Unit,
    set,
    edited(set, other),
    ['would restart web@1.service on m1 and web@2.service on m2, one at a time'],
  ],
  ['a larger set', Unit, set, edited(set, { replicas: 3 }), ['would start web@3.service on m2']],
  ['a smaller set', Unit, set, edited(set, { replicas: 1 }), ['would stop web@2.service on m2']],
  ['deleting a set', Unit, set, undefined, ['would stop web@1.service on m1 and web@2.service on m2']],
  [
    'a Global unit',
    Unit,
    undefined,
    unit('log.service', { spec: { placement: { global: true } } }),
    ['would start log.m1.service on m1 and log.m2.service on m2'],
  ],
  [
    'a drain',
    Machine,
    m1,
    { ...m1, spec: { unschedulable: true, taints: [{ key: 'flotilla.dev/drain', effect: 'NoSchedule' }] } },
    [
      'would move web.service from m1 to m2, web@1.service from m1 to m2, pod a from m1 to m2, pod b from m1 to m2 and pod c from m1 to m2',
    ],
  ],
  ['a cordon', Machine, m1, { ...m1, spec: { unschedulable: true } }, []],
  [
    'a taint that evicts',
    Machine,
    m2,
    { ...m2, spec: { taints: [{ key: 'gpu', effect: 'NoExecute' }] } },
    ['would move web@2.service from m2 to m1'],
  ],
  ['deleting a pod', Pod, pods[0], undefined, ['would stop pod a on m1']],
  [
    'another image',
    Deployment,
    deployment('shop:1'),
    deployment('shop:2'),
    ['would replace 3 pods, at most 1 down at a time'],
  ],
  [
    'a new Deployment',
    Deployment,
    undefined,
    { ...deployment('shop:1'), metadata: { name: 'new', namespace: 'default', uid: 'new' } },
    ['would start 3 pods on m2'],
  ],
  [
    'a new image that fits only after the old pods stop',
    Deployment,
    deployment('shop:1'),
    deployment('shop:2', { template: onlyOn('m1') }),
    ['would replace 3 pods, at most 1 down at a time'],
  ],
  ['fewer pods', Deployment, deployment('shop:1'), deployment('shop:1', { replicas: 1 }), ['would stop 2 pods']],
  [
    'deleting a Deployment',
    Deployment,
    deployment('shop:1'),
    undefined,
    ['would stop pod a on m1, pod b on m1 and pod c on m1'],
  ],
]
for (const [what, kind, before, after, expected] of ROWS)
  test(what, async () => {
    assert.equal(
      await foresee({ kind: kind as Kind, before: before as ApiObject, after: after as ApiObject }, stock),
      expected,
    )
  })

test.run()
