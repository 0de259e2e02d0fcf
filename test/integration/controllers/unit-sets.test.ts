// deadline: 60 s
/** Replicated and Global units with kubectl, the API server, the controllers and simulated machines. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createControllers } from '../../../controllers/main.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type Observed, trackWatches } from '../../support/api/watch-progress.ts'
import { bindKubectl } from '../../support/clients/expect-kubectl.ts'
import { kubectls } from '../../support/clients/kubectl.ts'
import { registerSimulatedMachine, SIMULATED_LEASE_MS } from '../../support/fakes/simulated-machine.ts'
import { log } from '../../support/log.ts'
import { until } from '../../support/until.ts'

const test = suite('sets of units, with kubectl')
const [client] = await kubectls()
if (!client) throw new Error('there is no kubectl')
const kubectl = bindKubectl(client, () => server.kubeconfigPath)

let server: TestServer
let admin: ApiClient
let observed: Observed
const endings: (() => Promise<unknown>)[] = []

test.before(async () => {
  server = await startTestServer()
  admin = server.admin
  observed = trackWatches(admin)
  run(createControllers({ client: admin, identity: 'a', log, leaseDurationMs: SIMULATED_LEASE_MS }).start)
  run(playMachines)
  await Promise.all([
    registerSimulatedMachine(admin, 'm1', { disk: 'ssd' }),
    registerSimulatedMachine(admin, 'm2', { disk: 'ssd' }),
  ])
})
test.after(async () => {
  for (const end of endings.toReversed()) await end()
  await server[Symbol.asyncDispose]()
})
test.after.each(async () => {
  const own = (await admin.list(Unit)).items.filter(({ metadata }) => !metadata.ownerReferences?.length)
  for (const { metadata } of own) await admin.delete(Unit, metadata.name)
  await until(async () => (await names()).length === 0, { what: 'nothing left' })
})

function run(start: (signal: AbortSignal) => Promise<unknown>): void {
  const stop = new AbortController()
  const running = start(stop.signal)
  endings.push(() => {
    stop.abort()
    return running
  })
}

/** Simulates the agents: reports each bound unit as running, unless its content contains `fail`. */
async function playMachines(signal: AbortSignal): Promise<void> {
  const { items, metadata } = await admin.list(Unit)
  const writes: Promise<void>[] = items.map(report)
  const onEvent = ({ type, object }: { readonly type: string; readonly object: unknown }) => {
    if (type === 'ADDED' || type === 'MODIFIED') writes.push(report(object as Unit))
  }
  await admin.watch(Unit, { resourceVersion: metadata.resourceVersion, signal, onEvent }).catch((error: unknown) => {
    if (!signal.aborted) throw error
  })
  await Promise.all(writes)
}

async function report({ metadata, spec, status }: Unit): Promise<void> {
  const { name, resourceVersion, generation = 0 } = metadata
  if (!spec.machineName || findCondition(status?.conditions, 'Active')?.observedGeneration === generation) return
  const isHealthy = !spec.content.includes('fail')
  const active = {
    type: 'Active',
    status: isHealthy ? 'True' : 'False',
    reason: isHealthy ? 'Running' : 'Failed',
    message: isHealthy ? 'running' : 'failed: exit-code',
    observedGeneration: generation,
    lastTransitionTime: new Date().toISOString(),
  }
  const body = { metadata: { resourceVersion }, status: { machineName: spec.machineName, conditions: [active] } }
  try {
    await admin.patch(Unit, name, { type: 'merge', subresource: 'status', body })
  } catch (error) {
    // The unit changed concurrently, which produces its own event.
    if (!isApiError(error, 404, 409)) throw error
  }
}

const content = (what: string, xFleet = '') => `[Service]\nExecStart=/bin/${what}\n[X-Fleet]\n${xFleet}\n`
async function apply(name: string, spec: Partial<Unit['spec']> & { readonly content: string }): Promise<void> {
  const isThere = (await names()).includes(name)
  if (isThere) await admin.patch(Unit, name, { type: 'merge', body: { spec } })
  else await admin.create(Unit, { metadata: { name }, spec })
}
async function names(): Promise<string[]> {
  return (await admin.list(Unit)).items.map(({ metadata }) => metadata.name)
}
const instances = (parent: string, expect: readonly string[]) =>
  until(async () => (await names()).filter((name) => name !== parent).join() === expect.join(), {
    what: `instances ${expect}`,
  })

/** Waits until the parent reports this reason for its current spec. */
function progressing(name: string, reason: string): Promise<Unit> {
  return until(
    async () => {
      const unit = await admin.get(Unit, name)
      const condition = findCondition(unit.status?.conditions, 'Progressing')
      return condition?.reason === reason && condition.observedGeneration === unit.metadata.generation && unit
    },
    { what: `${name} ${reason}` },
  )
}
const counts = ({ status }: Unit) => [
  status?.desiredReplicas,
  status?.replicas,
  status?.activeReplicas,
  status?.readyReplicas,
  status?.updatedReplicas,
]

test('kubectl scale adds instances and removes the highest, and a deleted instance is recreated', async () => {
  await apply('web@.service', { content: content('a'), replicas: 2 })
  await instances('web@.service', ['web@1.service', 'web@2.service'])
  assert.equal(counts(await progressing('web@.service', 'Complete')), [2, 2, 2, 2, 2])
  await kubectl('scale', 'unit', 'web@.service', '--replicas=4')
  await instances(
    'web@.service',
    [1, 2, 3, 4].map((n) => `web@${n}.service`),
  )
  await kubectl('scale', 'unit', 'web@.service', '--replicas=1')
  await instances('web@.service', ['web@1.service'])
  const { uid } = (await admin.get(Unit, 'web@1.service')).metadata
  await admin.delete(Unit, 'web@1.service')
  await until(async () => (await admin.get(Unit, 'web@1.service')).metadata.uid !== uid, { what: 'made anew' })
  assert.equal(counts(await progressing('web@.service', 'Complete')), [1, 1, 1, 1, 1])
  assert.is((await admin.get(Unit, 'web@.service')).spec.machineName ?? '', '')
})

test('a rollout stops at a failed instance and resumes with new content', async () => {
  await apply('api@.service', { content: content('a'), replicas: 3 })
  await progressing('api@.service', 'Complete')
  await apply('api@.service', { content: content('fail'), replicas: 3 })
  const stopped = await progressing('api@.service', 'InstanceFailed')
  assert.equal(counts(stopped), [3, 3, 2, 2, 1])
  assert.match(
    findCondition(stopped.status?.conditions, 'Progressing')?.message ?? '',
    /^api@1\.service: failed: exit-code; 1 of 3/,
  )
  await apply('api@.service', { content: content('b'), replicas: 3 })
  assert.equal(counts(await progressing('api@.service', 'Complete')), [3, 3, 3, 3, 3])
  assert.match(await kubectl('get', 'units', '--no-headers'), /^api@\.service .* 3\/3 /m)
})

test('a rollout skips the instances of a machine that is not ready, and resumes when it is', async () => {
  const setReady = (status: string) => {
    const lastTransitionTime = new Date().toISOString()
    const body = {
      status: { conditions: [{ type: 'Ready', status, reason: 'Test', message: '', lastTransitionTime }] },
    }
    return admin.patch(Machine, 'far', { type: 'merge', subresource: 'status', body })
  }
  await registerSimulatedMachine(admin, 'far', { site: 'far' })
  await apply('far@.service', { content: content('a', 'MachineMetadata=site=far'), replicas: 1, failover: 'none' })
  await progressing('far@.service', 'Complete')
  await observed(await setReady('False'))
  await apply('far@.service', { content: content('b', 'MachineMetadata=site=far') })
  assert.equal(counts(await progressing('far@.service', 'RollingOut')), [1, 1, 1, 1, 0])
  // Outlasts the requeues that follow a write, so that only the machine's change can resume the rollout.
  await apply('near@.service', { content: content('a'), replicas: 3 })
  await progressing('near@.service', 'Complete')
  await apply('near@.service', { content: content('b') })
  await progressing('near@.service', 'Complete')
  await setReady('True')
  assert.equal(counts(await progressing('far@.service', 'Complete')), [1, 1, 1, 1, 1])
  await admin.delete(Machine, 'far')
})

test('an edited instance is reverted, and an unrelated unit with an instance name is left alone', async () => {
  await apply('job@1.service', { content: content('mine') })
  await apply('job@.service', { content: content('a'), replicas: 2 })
  const { status } = await progressing('job@.service', 'NameTaken')
  assert.match(findCondition(status?.conditions, 'Progressing')?.message ?? '', /job@1\.service; delete or rename/)
  assert.is((await admin.get(Unit, 'job@1.service')).spec.content, content('mine'))
  await admin.patch(Unit, 'job@2.service', { type: 'merge', body: { spec: { content: content('other') } } })
  await until(async () => (await admin.get(Unit, 'job@2.service')).spec.content === content('a'), { what: 'put right' })
  await admin.delete(Unit, 'job@1.service')
  assert.equal(counts(await progressing('job@.service', 'Complete')), [2, 2, 2, 2, 2])
})

test('a Global unit runs on every matching machine, including new ones, and leaves one that stops matching', async () => {
  await apply('log.service', { content: content('a', 'Global=true\nMachineMetadata=disk=ssd') })
  await instances('log.service', ['log.m1.service', 'log.m2.service'])
  await registerSimulatedMachine(admin, 'm3', { disk: 'ssd' })
  await instances('log.service', ['log.m1.service', 'log.m2.service', 'log.m3.service'])
  const { spec } = await admin.get(Unit, 'log.m3.service')
  assert.equal([spec.unitName, spec.machineName, spec.failover], ['log.service', 'm3', 'none'])
  // A new machine does not change the generation, so the status for two machines also looks current.
  await until(async () => (await admin.get(Unit, 'log.service')).status?.desiredReplicas === 3, {
    what: 'a new status',
  })
  assert.equal(counts(await progressing('log.service', 'Complete')), [3, 3, 3, 3, 3])
  await kubectl('label', 'machine', 'm1', 'disk-')
  await instances('log.service', ['log.m2.service', 'log.m3.service'])
  await admin.delete(Machine, 'm3')
  await instances('log.service', ['log.m2.service'])
  await kubectl('delete', 'unit', 'log.service')
  await until(async () => (await names()).length === 0, { what: 'instances gone with it' })
})

test('replicas and Global together are rejected at admission', async () => {
  await apply('both.service', { content: content('a', 'Global=true'), replicas: 2 }).then(
    () => assert.unreachable(),
    (error: Error) => assert.match(error.message, /Global cannot be used with replicas/),
  )
})

test.run()
