// deadline: 120 s
/** Eviction of pods from unresponsive and tainted machines. The machines are simulated. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { isMarkedUnknown } from '../../../controllers/machine-lifecycle/plan.ts'
import { MACHINE_LEASES } from '../../../crds/group.ts'
import { Deployment, Event, Lease, Machine, Pod, Upgrade } from '../../../crds/index.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { registerSimulatedMachine, renewLeases } from '../../support/fakes/simulated-machine.ts'
import { type Product, startProduct } from '../../support/processes/product.ts'
import { until } from '../../support/until.ts'

const test = suite('pods on silent and tainted machines')
const DEFAULT = { namespace: 'default' }
const LEASE_MS = 4_000
const containers = [{ name: 'c', image: 'absent.invalid/a:1' }]
let product: Product

test.before(async () => {
  product = await startProduct(['up', '--machines', '0', '--controllers', 'inside'])
})
test.after(async () => {
  await product.stop()
})

const podsOf = async (app: string) => (await product.admin.list(Pod, { ...DEFAULT, labelSelector: `app=${app}` })).items
const isEvicted = ({ metadata }: Pod) => metadata.deletionTimestamp !== undefined
const patchLease = (name: string, spec: object) =>
  product.admin.patch(Lease, name, { namespace: MACHINE_LEASES, type: 'merge', body: { spec } })

async function reportReady(name: string): Promise<void> {
  const ready = {
    type: 'Ready',
    status: 'True',
    reason: 'AgentReady',
    message: '',
    lastTransitionTime: '2020-01-01T00:00:00Z',
  }
  await product.admin.patch(Machine, name, {
    type: 'merge',
    subresource: 'status',
    body: { status: { conditions: [ready] } },
  })
}

test('NoExecute evicts pods without an owner, each after its tolerationSeconds', async () => {
  const { admin } = product
  await registerSimulatedMachine(admin, 'tainted', { zone: 'taints' })
  const create = (name: string, toleration?: object) => {
    const tolerations = toleration ? [{ key: 'k', operator: 'Exists', effect: 'NoExecute', ...toleration }] : []
    const spec = { nodeName: 'tainted', containers, tolerations } as Pod['spec']
    return admin.create(Pod, { metadata: { name, labels: { app: 'bare' } }, spec }, DEFAULT)
  }
  const evicted = async () => (await podsOf('bare')).filter(isEvicted).map(({ metadata }) => metadata.name)
  await Promise.all([create('plain'), create('brief', { tolerationSeconds: 3 }), create('forever', {})])
  await admin.patch(Machine, 'tainted', {
    type: 'merge',
    body: { spec: { taints: [{ key: 'k', effect: 'NoExecute' }] } },
  })
  await until(async () => (await evicted()).length === 2, { what: 'two evictions' })

  await create('late', { tolerationSeconds: 3 })
  const { metadata } = await until(
    async () => (await podsOf('bare')).find((pod) => pod.metadata.name === 'late' && isEvicted(pod)),
    {
      what: 'the eviction of the pod that came after the taint',
    },
  )
  const evictedAtMs = Date.parse(metadata.deletionTimestamp ?? '') - (metadata.deletionGracePeriodSeconds ?? 0) * 1_000
  assert.ok(evictedAtMs - Date.parse(metadata.creationTimestamp ?? '') >= 3_000, 'its seconds count from its creation')
  assert.equal(await evicted(), ['brief', 'late', 'plain'])
})

test('no pod is bound to a Ready machine whose lease has expired, until it renews', async () => {
  const { admin } = product
  const spec = { leaseDurationSeconds: 120, renewTime: '2020-01-01T00:00:00.000000Z' }
  await admin.create(Lease, { metadata: { name: 'old', namespace: MACHINE_LEASES }, spec })
  await admin.create(Machine, { metadata: { name: 'old', labels: { zone: 'old' } } })
  await reportReady('old')
  const pod = { containers, nodeSelector: { zone: 'old' } } as Pod['spec']
  await admin.create(Pod, { metadata: { name: 'waiting' }, spec: pod }, DEFAULT)
  const current = () => admin.get(Pod, 'waiting', DEFAULT)
  const isRefused = async () =>
    (await current()).status?.conditions?.some(({ message }) => message?.includes('LeaseExpired'))
  await until(isRefused, { what: 'the pod to be unschedulable' })
  await patchLease('old', { renewTime: '2020-01-01T00:00:30.000000Z' })
  await until(async () => (await current()).spec.nodeName === 'old', { what: 'the binding' })
})

test('eviction pauses while five of six machines are down, and resumes for the one that stays down', async () => {
  const { admin } = product
  const names = ['n1', 'n2', 'n3', 'n4', 'n5', 'n6']
  for (const name of names) await registerSimulatedMachine(admin, name, { rack: 'a' })
  const labels = { app: 'wide' }
  const template = { metadata: { labels }, spec: { containers, nodeSelector: { rack: 'a' } } }
  const spec = { replicas: 6, selector: { matchLabels: labels }, template }
  await admin.create(Deployment, { metadata: { name: 'wide' }, spec }, DEFAULT)
  const hosts = async () => new Set((await podsOf('wide')).flatMap((pod) => pod.spec.nodeName ?? []))
  await until(async () => (await hosts()).size === 6, { what: 'a pod on each machine' })

  await using _heartbeats = renewLeases(admin, LEASE_MS, 'n1')
  await Promise.all(names.map((name) => patchLease(name, { leaseDurationSeconds: LEASE_MS / 1_000 })))
  const suspensions = async () =>
    (await admin.list(Event, DEFAULT)).items.filter(({ reason }) => reason === 'PodEvictionSuspended')
  await until(async () => (await suspensions()).length >= 5, { what: 'an Event on each silent machine' })
  assert.match((await suspensions())[0]?.message ?? '', /of 6 machines are unreachable, so pod eviction is suspended/)
  assert.equal((await podsOf('wide')).filter(isEvicted), [])

  for (const name of names.slice(1, 5)) await patchLease(name, { leaseDurationSeconds: 120 })
  for (const name of names.slice(0, 5)) await reportReady(name)
  const evictedFrom = async () => (await podsOf('wide')).filter(isEvicted).map((pod) => pod.spec.nodeName)
  await until(async () => (await evictedFrom()).length > 0, { what: 'an eviction', timeoutMs: 10_000 })
  assert.equal(await evictedFrom(), ['n6'])
})

test('a machine that is installing an upgrade is not lost together with another silent one', async () => {
  const { admin } = product
  const silent = ['installing', 'staged']
  for (const name of [...silent, 'alive']) await registerSimulatedMachine(admin, name, { rack: 'b' })
  const packages = [{ architecture: 'amd64', sha256: 'a'.repeat(64), build: 'b', sizeBytes: 1, installedBytes: 1 }]
  await admin.create(Upgrade, { metadata: { name: 'flotilla' }, spec: { version: '9', packages, holders: [] } })
  await until(async () => (await admin.get(Upgrade, 'flotilla')).status, { what: 'the first status' })
  const host = { server: false, phaseTime: new Date().toISOString(), deadline: '2100-01-01T00:00:00Z' }
  const hosts = [
    { ...host, name: 'installing', phase: 'Installing' },
    { ...host, name: 'staged', phase: 'Staged' },
  ]
  await admin.patch(Upgrade, 'flotilla', { type: 'merge', subresource: 'status', body: { status: { hosts } } })

  await using _heartbeats = renewLeases(admin, LEASE_MS, 'alive')
  for (const name of silent) await patchLease(name, { leaseDurationSeconds: LEASE_MS / 1_000 })
  const isReady = async (name: string) => isMachineReady(await admin.get(Machine, name))
  await until(async () => !(await isReady('staged')), { what: 'the loss of the later lease', timeoutMs: 30_000 })
  assert.is(await isReady('installing'), true)
})

test('a machine that is joining has longer than a lease to start its agent', async () => {
  const { admin } = product
  await registerSimulatedMachine(admin, 'renewing', { rack: 'c' })
  await using _heartbeats = renewLeases(admin, LEASE_MS, 'renewing')
  for (const name of ['joining', 'started']) await admin.create(Machine, { metadata: { name } })
  await reportReady('started')
  const isLost = async (name: string) => isMarkedUnknown(await admin.get(Machine, name))
  await until(() => isLost('started'), { what: 'the loss of the later machine', timeoutMs: 30_000 })
  assert.is(await isLost('joining'), false)
})

test.run()
