/** Placing pods whose claims are unbound or exclusive. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { WAIT_FOR_FIRST_CONSUMER } from '../../../../controllers/persistent-volumes/matching.ts'
import { plan } from '../../../../controllers/scheduler/plan.ts'
import { asUnits, mergeUnitsAndPods } from '../../../../controllers/scheduler/pods.ts'
import type { Storage } from '../../../../controllers/scheduler/volume-claims.ts'
import { BINDING_MODE, DIRECTORY_PROVISIONER, SAME_MACHINE_AS } from '../../../../crds/keys/volumes.ts'
import { CRON_JOB_NAME } from '../../../../crds/keys/workloads.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { PROVISIONER_ANNOTATION } from '../../../../crds/machine/volume-directories.ts'
import { machine } from '../../../support/objects/objects.ts'

const test = suite('scheduler: claims')

const machines = ['m1', 'm2', 'm3'].map((name) => {
  const object = machine(name)
  return { ...object, status: { ...object.status, allocatable: { cpu: '2', pods: '9' } } }
})

const pod = (name: string, claimNames: readonly string[], nodeName?: string) =>
  ({
    metadata: { name, namespace: 'default', resourceVersion: '1' },
    spec: {
      nodeName,
      containers: [{ name: 'c' }],
      volumes: claimNames.map((claimName) => ({ persistentVolumeClaim: { claimName } })),
    },
  }) as unknown as Pod

/** Returns the machine of each pod that gets one. There is one volume on each machine in `disks`. */
function place(pods: readonly Pod[], disks: readonly string[], provisioner = 'none', spec: object = {}): string[] {
  const annotations = { [PROVISIONER_ANNOTATION]: provisioner, [BINDING_MODE]: WAIT_FOR_FIRST_CONSUMER }
  const volumes = disks.map((on, at) => {
    const matchFields = [{ key: 'metadata.name', operator: 'In', values: [on] }]
    return {
      metadata: { name: `v${at}` },
      spec: { nodeAffinity: { required: { nodeSelectorTerms: [{ matchFields }] } } },
    }
  })
  const storage = {
    claims: { get: (uid: string) => ({ metadata: { name: uid, uid, annotations }, spec }) },
    volumes: { get: () => undefined, list: () => volumes },
  } as unknown as Storage
  const actions = plan({ units: asUnits(pods, storage), machines, assumed: new Map() })
  return actions.flatMap((action) => (action.do === 'bind' ? action.machine : [])).toSorted()
}

test("a controller that ignores claims does not outdate the scheduler's cache", () => {
  const storage = { claims: new Map(), volumes: { get: () => undefined, list: () => [] } }
  const pods = [pod('a', ['data'], 'm1')]
  const [cached] = asUnits(pods, storage)
  asUnits(pods)
  assert.is(asUnits(pods, storage)[0], cached)
})

test('a change to a claim reaches the pods whose claims are provisioned beside it', () => {
  const source = (objects: readonly object[], changedKey?: string) => ({
    inGroup: (keysOf: (object: object) => string[], key: string) => objects.filter((one) => keysOf(one).includes(key)),
    subscribe: (onChange: (key: string) => void) => changedKey && onChange(changedKey),
  })
  const claim = { metadata: { namespace: 'default', name: 'new', annotations: { [SAME_MACHINE_AS]: 'imported' } } }
  const claims = source([claim], 'default/imported')
  const sources = { units: source([]), volumes: source([]), pods: source([pod('a', ['new'])]), claims }
  const changed: string[] = []
  mergeUnitsAndPods(sources as never).subscribe((key) => changed.push(key))
  assert.equal(changed, ['pod/default/a'])
})

test('two pods are never scheduled against the same unbound volume', () => {
  const pods = ['a', 'b', 'c', 'd'].map((name) => pod(name, [name]))
  assert.equal(place(pods, ['m2', 'm2', 'm3']), ['m2', 'm2', 'm3'])
})

test('a pod that is placed already keeps its volume', () =>
  assert.equal(place([pod('a', ['a'], 'm2'), pod('b', ['b'])], ['m2']), []))

test('a pod with two claims needs two volumes on one machine', () =>
  assert.equal(place([pod('a', ['x', 'y'])], ['m1', 'm3', 'm3']), ['m3']))

test('a new claim is provisioned beside the first claim in its annotation that has a volume', () => {
  const annotations = { [PROVISIONER_ANNOTATION]: DIRECTORY_PROVISIONER, [SAME_MACHINE_AS]: 'absent,new,imported' }
  const matchFields = [{ key: 'metadata.name', operator: 'In', values: ['m3'] }]
  const nodeAffinity = { required: { nodeSelectorTerms: [{ matchFields }] } }
  const claims = new Map<string, object>([
    ['default/new', { metadata: { namespace: 'default', uid: 'new', annotations }, spec: {} }],
    ['default/imported', { metadata: { namespace: 'default', uid: 'imported' }, spec: { volumeName: 'v' } }],
  ])
  const volume = { metadata: { name: 'v' }, spec: { nodeAffinity, claimRef: { uid: 'imported' } } }
  const storage = { claims, volumes: { get: () => volume, list: () => [] } } as unknown as Storage
  const actions = plan({ units: asUnits([pod('a', ['new'])], storage), machines, assumed: new Map() })
  assert.equal(
    actions.flatMap((action) => (action.do === 'bind' ? action.machine : [])),
    ['m3'],
  )
})

test('an existing volume is preferred to a new directory', () =>
  assert.equal(place([pod('a', ['a'])], ['m3'], DIRECTORY_PROVISIONER), ['m3']))

test('a ReadWriteOncePod claim admits one pod', () =>
  assert.equal(
    place([pod('a', ['x']), pod('b', ['x'])], [], DIRECTORY_PROVISIONER, { accessModes: ['ReadWriteOncePod'] }),
    ['m1'],
  ))

test('a claim with a dataSource keeps its pod unscheduled', () =>
  assert.equal(
    place([pod('a', ['x'])], ['m1'], DIRECTORY_PROVISIONER, { dataSource: { kind: 'VolumeSnapshot', name: 's' } }),
    [],
  ))

test('an empty dataSource is no data source', () =>
  assert.equal(place([pod('a', ['x'])], ['m1'], DIRECTORY_PROVISIONER, { dataSource: { kind: '', name: '' } }), ['m1']))

test('a machine under DiskPressure takes the pods whose data it has, except those of a CronJob', () => {
  const pressure = { type: 'DiskPressure', status: 'True' as const, reason: '', message: '', lastTransitionTime: '' }
  const short = machines.map((each) => ({
    ...each,
    status: { ...each.status, conditions: [...(each.status.conditions ?? []), pressure] },
  }))
  const matchFields = [{ key: 'metadata.name', operator: 'In', values: ['m2'] }]
  const nodeAffinity = { required: { nodeSelectorTerms: [{ matchFields }] } }
  const bind = (one: Pod, volumeSpec: object): string[] => {
    const volume = { metadata: { name: 'v' }, spec: { claimRef: { uid: 'data' }, ...volumeSpec } }
    const claim = { metadata: { name: 'data', uid: 'data' }, spec: { volumeName: 'v' }, status: { phase: 'Bound' } }
    const storage = { claims: { get: () => claim }, volumes: { get: () => volume } } as unknown as Storage
    const actions = plan({ units: asUnits([one], storage), machines: short, assumed: new Map() })
    return actions.flatMap((action) => (action.do === 'bind' ? action.machine : []))
  }
  assert.equal(bind(pod('database', ['data']), { nodeAffinity }), ['m2'])
  assert.equal(bind(pod('on-nfs', ['data']), {}), [])
  const scheduled = pod('dump', ['data'])
  scheduled.metadata.annotations = { [CRON_JOB_NAME]: 'dump' }
  scheduled.metadata.ownerReferences = [
    { apiVersion: 'batch/v1', kind: 'Job', name: 'dump-1', uid: 'j', controller: true },
  ]
  assert.equal(bind(scheduled, { nodeAffinity }), [])
})

test.run()
