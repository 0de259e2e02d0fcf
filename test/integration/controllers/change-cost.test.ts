// deadline: 120 s
/**
 * The work for a change does not depend on the rest of the fleet. All controllers run with a client that records each
 * access to a cached object, and no change may make them read the objects of an unrelated application.
 */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { runControllers } from '../../../controllers/main.ts'
import { DRAIN_TAINT } from '../../../crds/keys/machines.ts'
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import {
  DaemonSet,
  Deployment,
  Job,
  PersistentVolume,
  PersistentVolumeClaim,
  Pod,
  PodDisruptionBudget,
  Service,
  StatefulSet,
} from '../../../crds/kubernetes/index.ts'
import { DRAINED } from '../../../crds/machine/drain.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { queueDepths, setControllerObserver } from '../../../lib/controller/controller.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import {
  NODE_LEASE_SECONDS,
  podConditions,
  type SimulatedNodes,
  simulateNodes,
} from '../../support/fakes/simulated-nodes.ts'
import { log } from '../../support/log.ts'
import { appContainer, createApp, createFullApp, IN_DEFAULT } from '../../support/objects/sample-app.ts'
import { until } from '../../support/until.ts'

const test = suite('the cost of a change')
const PATIENT = { timeoutMs: 30_000 }
const CONTENT = '[Service]\nExecStart=/bin/true\n'

let server: TestServer
let admin: ApiClient
let nodes: SimulatedNodes
let controllers: Promise<void>
const stop = new AbortController()

/** The unrelated objects that were read, as `Kind name`. */
const reads = new Set<string>()
const reconciles = new Map<string, number>()
/** The GET and LIST requests of the garbage collector, by resource. */
const lookups: string[] = []
/** The API server's own loops, some of which run every 2 s however idle the controllers are. */
const serverLoops = new Set<string>()
let quietRounds = 0

function recordReads<T>(kind: Kind, object: T): T {
  const fields = object as ApiObject
  const { name = '' } = fields.metadata
  if (!name.includes('unrelated')) return object
  for (const [field, initial] of Object.entries(fields)) {
    let value: unknown = initial
    const set = (next: unknown) => {
      value = next
    }
    const get = () => {
      reads.add(`${kind.kind} ${name}`)
      return value
    }
    Object.defineProperty(object, field, { get, set, enumerable: true })
  }
  return object
}

function recordingClient(client: ApiClient): ApiClient {
  const { metadata } = client
  return {
    ...client,
    list: async (kind, options) => {
      const list = await client.list(kind, options)
      return { ...list, items: list.items.map((item) => recordReads(kind, item)) }
    },
    watch: (kind, options) =>
      client.watch(kind, {
        ...options,
        onEvent: ({ type, object }) => {
          if (type !== 'BOOKMARK' && kind.kind !== 'Lease') quietRounds = 0
          options.onEvent({ type, object: recordReads(kind, object) })
        },
      }),
    metadata: {
      ...metadata,
      get: (resource, ...rest) => metadata.get(resource, ...rest).finally(() => lookups.push(resource.plural)),
      list: (resource, ...rest) => metadata.list(resource, ...rest).finally(() => lookups.push(resource.plural)),
    },
  }
}

/** The machine-lifecycle controller polls the leases, and so serves as the clock. */
function countReconcile(controller: string): void {
  if (serverLoops.has(controller)) return
  quietRounds = controller === 'machine-lifecycle' ? quietRounds + 1 : 0
  reconciles.set(controller, (reconciles.get(controller) ?? 0) + 1)
}

async function settle(): Promise<void> {
  quietRounds = 0
  await until(() => quietRounds >= 2, { what: 'the controllers are idle', ...PATIENT })
}

/** Returns the unrelated objects that the controllers read because of a change. */
async function readsFor(change: () => Promise<unknown>): Promise<string[]> {
  for (const each of [reads, reconciles]) each.clear()
  lookups.length = 0
  await change()
  await settle()
  return [...reads]
}

const on = (machine: string) => ({ nodeSelector: { 'kubernetes.io/hostname': machine } })
const podsOf = (prefix: string) => nodes.pods().filter(({ metadata }) => metadata.name.startsWith(prefix))
const create = (kind: Kind, name: string, spec: object) =>
  admin.create(kind, { metadata: { name }, spec } as never, IN_DEFAULT)
const patch = (kind: Kind, name: string, body: object) =>
  admin.patch(kind, name, { ...IN_DEFAULT, type: 'merge', body, ...('status' in body && { subresource: 'status' }) })
const hasHealthy = (budget: string, count: number) =>
  until(async () => (await admin.get(PodDisruptionBudget, budget, IN_DEFAULT)).status?.currentHealthy === count, {
    what: `budget ${budget} counts ${count} healthy pods`,
    ...PATIENT,
  })

function workload(app: string, podSpec: object) {
  const template = { metadata: { labels: { app } }, spec: { containers: [appContainer(1)], ...podSpec } }
  return { selector: { matchLabels: { app } }, template }
}

async function createUnrelated(): Promise<void> {
  await createFullApp(admin, 'unrelated', 2, on('far'))
  await patch(Deployment, 'unrelated', { spec: { strategy: { type: 'Recreate', rollingUpdate: null } } })
  const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } }
  const volumeClaimTemplates = [{ metadata: { name: 'data' }, spec: claim }]
  await create(StatefulSet, 'unrelated-set', { ...workload('set', on('far')), replicas: 0, volumeClaimTemplates })
  await create(Pod, 'unrelated-bare', { nodeName: 'far', containers: [appContainer(1)] })
  await create(Unit, 'unrelated.service', { content: CONTENT, machineName: 'far' })
}

test.before(async () => {
  server = await startTestServer()
  admin = server.admin
  for (const [name] of queueDepths()) serverLoops.add(name)
  nodes = await simulateNodes(admin, { names: ['near', 'far'], kind: 'Machine' })
  // Replaces the observer of the server's metrics.
  const ignore = () => undefined
  setControllerObserver({ added: ignore, taken: ignore, retried: ignore, reconciled: countReconcile })
  const options = { identity: 'test', leaseDurationMs: NODE_LEASE_SECONDS * 1_000, log, signal: stop.signal }
  controllers = runControllers({ client: recordingClient(admin), ...options })
  await createUnrelated()
  await createFullApp(admin, 'web', 2, on('near'))
  await create(DaemonSet, 'daemon', workload('daemon', { nodeSelector: { role: 'edge' } }))
  await create(Unit, 'global.service', { content: `${CONTENT}[X-Fleet]\nGlobal=true\nMachineMetadata=role=edge\n` })
  await admin.create(UpdatePolicy, { metadata: { name: 'all' }, spec: { spreadKey: 'zone' } })
  await Promise.all([hasHealthy('unrelated', 2), hasHealthy('web', 2)])
  await until(() => reconciles.has('garbage-collector kinds'), {
    what: 'the garbage collector has started',
    ...PATIENT,
  })
  await settle()
})

test.after(async () => {
  stop.abort()
  await controllers
  await nodes[Symbol.asyncDispose]()
  await server[Symbol.asyncDispose]()
})

test('idle controllers read no pods or units', async () => {
  assert.equal(await readsFor(async () => undefined), [])
})

test('a change to an application makes the controllers read its objects', async () => {
  const found = await readsFor(() => patch(PodDisruptionBudget, 'unrelated', { spec: { maxUnavailable: 2 } }))
  assert.is(found.filter((each) => each.startsWith('Pod ')).length, 2)
})

test("a change in a pod's readiness reconciles only its owners, its Service and its disruption budget", async () => {
  const name = podsOf('web')[0]?.metadata.name ?? ''
  const toggle = async (): Promise<void> => {
    await patch(Pod, name, { status: { conditions: podConditions(false) } })
    await hasHealthy('web', 1)
    await patch(Pod, name, { status: { conditions: podConditions(true) } })
    await hasHealthy('web', 2)
  }
  assert.equal(await readsFor(toggle), [])
})

test('a pod that nothing selects reconciles no budget and no workload', async () => {
  const change = async (): Promise<void> => {
    await create(Pod, 'bare', { nodeName: 'near', containers: [appContainer(1)] })
    await patch(Pod, 'bare', { metadata: { annotations: { changed: 'yes' } } })
    await admin.delete(Pod, 'bare', { ...IN_DEFAULT, graceSeconds: 0 })
  }
  assert.equal(await readsFor(change), [])
  assert.equal(
    ['disruption', 'replica-set', 'deployment'].filter((name) => reconciles.has(name)),
    [],
  )
})

test('a machine label that nothing selects reconciles no workload, volume, Subnet or update', async () => {
  const relabel = (rack: string) => readsFor(() => patch(Machine, 'near', { metadata: { labels: { rack } } }))
  // An index is built on its first use.
  await relabel('1')
  assert.equal(await relabel('2'), [])
  const idle = ['daemon-set', 'unit-set', 'claims', 'volumes', 'subnet', 'load-balancer', 'update']
  assert.equal(
    idle.filter((name) => reconciles.has(name)),
    [],
  )
})

test('a machine label that an UpdatePolicy uses reconciles the updates', async () => {
  await readsFor(() => patch(Machine, 'near', { metadata: { labels: { zone: 'a' } } }))
  assert.ok(reconciles.has('update'))
})

test('a machine label that is selected adds and removes the pod of a DaemonSet and the instance of a Global unit', async () => {
  const count = async () =>
    podsOf('daemon').length + (await admin.list(Unit, { fieldSelector: 'spec.machineName=near' })).items.length
  const toggle = async (): Promise<void> => {
    await patch(Machine, 'near', { metadata: { labels: { role: 'edge' } } })
    await until(async () => (await count()) === 2, { what: 'both are added', ...PATIENT })
    await settle()
    await patch(Machine, 'near', { metadata: { labels: { role: null } } })
    await until(async () => (await count()) === 0, { what: 'both are removed', ...PATIENT })
  }
  // An index is built on its first use.
  await readsFor(toggle)
  assert.equal(await readsFor(toggle), [])
})

test('creating and deleting an application with a volume, and a Job, reads no other application', async () => {
  const change = (name: string) => async (): Promise<void> => {
    await createFullApp(admin, name, 1, on('near'))
    await create(Job, name, { template: workload('job', { ...on('near'), restartPolicy: 'Never' }).template })
    await hasHealthy(name, 1)
    await admin.metadata.delete({ ...Job, verbs: [] }, name, { ...IN_DEFAULT, propagationPolicy: 'Background' })
    for (const kind of [Deployment, Service, PodDisruptionBudget, PersistentVolumeClaim, PersistentVolume])
      await admin.delete(kind, name, IN_DEFAULT)
    await until(() => podsOf(name).length === 0, { what: 'the pods are deleted', ...PATIENT })
  }
  // An index is built on its first use.
  await readsFor(change('first'))
  assert.equal(await readsFor(change('second')), [])
})

test('the garbage collector does not look up an owner whose deletion it has observed', async () => {
  await createApp(admin, 'collected', 1, on('near'))
  await until(() => podsOf('collected').length === 1, { what: 'the pod is bound', ...PATIENT })
  await settle()
  await readsFor(async () => {
    await admin.delete(Deployment, 'collected', IN_DEFAULT)
    await until(() => podsOf('collected').length === 0, { what: 'the pod is deleted', ...PATIENT })
  })
  assert.equal(lookups, [])
})

test('a drain blocked by a disruption budget reads no other application, and resumes when allowed', async () => {
  const labels = { app: 'held' }
  const drainMessage = async () =>
    (await admin.get(Machine, 'near')).status?.conditions?.find(({ type }) => type === DRAINED)?.message
  const setDrain = (taints: object[] | null) =>
    patch(Machine, 'near', { spec: { unschedulable: taints !== null, taints } })
  await patch(PodDisruptionBudget, 'web', { spec: { maxUnavailable: 0 } })
  await create(PodDisruptionBudget, 'held', { selector: { matchLabels: labels }, minAvailable: 1 })
  await admin.create(Unit, {
    metadata: { name: 'held.service', labels },
    spec: { content: CONTENT, machineName: 'near' },
  })
  const active = {
    type: 'Active',
    status: 'True',
    reason: 'Running',
    message: '',
    lastTransitionTime: '2020-01-01T00:00:00Z',
  }
  await patch(Unit, 'held.service', { status: { machineName: 'near', observedGeneration: 1, conditions: [active] } })
  await hasHealthy('held', 1)
  const drain = async (): Promise<void> => {
    await setDrain([{ key: DRAIN_TAINT, effect: 'NoSchedule' }])
    await until(async () => (await drainMessage())?.includes('budget held needs 1'), {
      what: 'it is blocked',
      ...PATIENT,
    })
  }
  const cancel = async (): Promise<void> => {
    await setDrain(null)
    await until(async () => (await drainMessage()) === undefined, { what: 'the drain has ended', ...PATIENT })
  }
  // An index is built on its first use.
  await readsFor(() => drain().then(cancel))
  assert.equal(await readsFor(drain), [])
  await patch(PodDisruptionBudget, 'held', { spec: { minAvailable: 0 } })
  await until(async () => (await admin.get(Unit, 'held.service')).spec.machineName !== 'near', {
    what: 'the unit leaves',
    ...PATIENT,
  })
  await cancel()
  await admin.delete(Unit, 'held.service')
  await patch(PodDisruptionBudget, 'web', { spec: { maxUnavailable: 1 } })
})

test.run()
