/** The timeline's sources, from writes to a real server to the output of `flotilla status --since`. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Deployment, Job, Lease, Machine, Pod, Secret, Service, StatefulSet, Unit } from '../../../crds/index.ts'
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import { MANAGED_BY, MANAGED_BY_LABEL } from '../../../crds/kubernetes/compose-labels.ts'
import type { TimelineReport } from '../../../lib/domain/timeline/api.ts'
import { ownerReference } from '../../../lib/domain/workloads/owner-references.ts'
import { formatTime } from '../../../lib/time/format.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { deployment, jobSpec, podSpec, serviceUnit, workload } from '../../support/objects/workload-objects.ts'
import { until } from '../../support/until.ts'

const test = suite('flotilla status --since')
let server: TestServer

test.before(async () => {
  server = await startTestServer({ recordsChanges: true })
})
test.after(() => server[Symbol.asyncDispose]())

const scopeOf = ({ scope }: Kind) => (scope === 'Namespaced' ? { namespace: 'default' } : {})
const secondsAgo = (seconds: number, nowMs = Date.now()): string => formatTime(new Date(nowMs - seconds * 1_000))

async function create(kind: Kind, object: object): Promise<ApiObject> {
  return (await server.admin.create(kind, object as never, scopeOf(kind))) as ApiObject
}

async function patch(kind: Kind, name: string, body: object): Promise<void> {
  const part = 'status' in body && { subresource: 'status' as const }
  await server.admin.patch(kind, name, { type: 'merge', body, ...scopeOf(kind), ...part })
}

async function awaitLines(object: string, ...texts: string[]): Promise<void> {
  const isListed = async (): Promise<boolean> => {
    const { stdout, stderr } = await runCommand(['status', object, '--since', '1h'], server)
    for (const text of texts) assert.ok(stdout.includes(text), `no "${text}" in:\n${stdout}${stderr}`)
    return true
  }
  await until(isListed, { what: `the timeline of ${object}` })
}

test('a return to an earlier template is a rollback, and variables stay hidden', async () => {
  const version = (tag: number) => podSpec('true', { image: `web:${tag}`, env: [{ name: 'KEY', value: `key${tag}` }] })
  await create(Deployment, deployment('web', version(1)))
  for (const tag of [2, 1]) await patch(Deployment, 'web', { spec: { template: { spec: version(tag) } } })
  await patch(Deployment, 'web', { spec: { replicas: 3 } })
  await server.admin.delete(Deployment, 'web', { namespace: 'default' })
  const actions = ['created', 'deployed', 'rolled back', 'scaled', 'deleted'].map((verb) => `was ${verb} (by `)
  await awaitLines('deployment/web', ...actions, 'image web:1 → web:2', 'env.KEY')

  const { stdout } = await runCommand(['status', 'deployment/web', '--since', '1h', '-o', 'json'], server)
  const { entries } = JSON.parse(stdout) as TimelineReport
  assert.is(entries.filter(({ type }) => type === 'Deployment').length, actions.length)
  assert.not.match(stdout, 'key2')
})

test('a misspelled name is an error, unlike a quiet period of a deleted object', async () => {
  const check = (scope: string) => runCommand(`status ${scope} --since 2h --until 1h --check`.split(' '), server)
  for (const scope of ['deployment/wbe', '-n defualt', 'namespace/defualt', 'machine/m0', 'wbe.service']) {
    const { code, stdout, stderr } = await check(scope)
    assert.equal([code, stdout], [1, ''], scope)
    assert.match(stderr, 'not found')
  }
  assert.match((await check('controlplane/stoer')).stderr, 'is not among the checks')
  for (const scope of ['deployment/web', '-n default']) assert.is((await check(scope)).code, 0, scope)
  await awaitLines('namespace/default', 'deployment/default/web was deleted')
})

test("a pod's OOM kills, promotion and eviction are listed under its workload", async () => {
  const ownerReferences = [ownerReference(await create(StatefulSet, workload('StatefulSet', 'db')))]
  await create(Pod, { metadata: { name: 'db-0', ownerReferences }, spec: podSpec('true', {}, { nodeName: 'm9' }) })
  const container = { name: 'app', image: 'db', imageID: '', ready: true, restartCount: 1 }
  let lastState: object = {}
  for (const finishedAt of [secondsAgo(60), secondsAgo(5)]) {
    const exit = { terminated: { exitCode: 137, reason: 'OOMKilled', finishedAt } }
    await patch(Pod, 'db-0', { status: { containerStatuses: [{ ...container, state: exit }] } })
    await patch(Pod, 'db-0', { status: { containerStatuses: [{ ...container, lastState: exit }] } })
    // The status at the end of the backoff.
    await patch(Pod, 'db-0', { status: { containerStatuses: [{ ...container, state: exit, lastState }] } })
    lastState = exit
  }
  for (const role of ['master', 'replica', 'master']) await patch(Pod, 'db-0', { metadata: { labels: { role } } })
  const conditions = [{ type: 'DisruptionTarget', status: 'True', reason: 'DeletionByPodGC' }]
  await patch(Pod, 'db-0', { status: { conditions } })
  await awaitLines('statefulset/db', 'ran out of memory (on m9, 2 times)', 'new primary, db-0', 'evicted from m9')
  await awaitLines('statefulset/db', 'flotilla logs statefulset/default/db --since "')
  const { code, stdout } = await runCommand(['status', '--since', '1h', '--check'], server)
  assert.is(code, 1)
  assert.is(stdout.match(/new primary/g)?.length, 1, 'the first election is not a failover')
})

test('a failed Job is listed although it is deleted at once', async () => {
  await create(Job, { metadata: { name: 'report' }, spec: jobSpec(podSpec()) })
  const conditions = ['FailureTarget', 'Failed'].map((type) => ({ type, status: 'True', message: 'took too long' }))
  await patch(Job, 'report', { status: { conditions, startTime: secondsAgo(5) } })
  await server.admin.delete(Job, 'report', { namespace: 'default' })
  await awaitLines('job/report', 'took too long')
})

test("changes to the configuration are listed, without a Secret's values", async () => {
  await create(Secret, { metadata: { name: 'db' }, stringData: { password: 'old' } })
  await patch(Secret, 'db', { stringData: { password: 'new' } })
  await server.admin.delete(Secret, 'db', { namespace: 'default' })
  await create(Service, { metadata: { name: 'db' }, spec: { selector: { app: 'db' }, ports: [{ port: 80 }] } })
  await patch(Service, 'db', { spec: { selector: { app: 'typo' } } })
  await awaitLines('secret/db', 'was edited (by ', ' data.password\n', 'was deleted')
  await awaitLines('service/db', 'selector.app db → typo')
})

test('a reboot is listed with its downtime, and an older agent reports none', async () => {
  await create(Machine, { metadata: { name: 'm1' }, spec: {} })
  await patch(Machine, 'm1', { status: { bootID: 'a', kernelVersion: '6.1' } })
  const nowMs = Date.now()
  const lastReboot = { reason: 'Crash', downTime: secondsAgo(210, nowMs), bootTime: secondsAgo(10, nowMs) }
  await patch(Machine, 'm1', { status: { bootID: 'b', kernelVersion: '6.2', lastReboot } })
  assert.match((await runCommand(['why', 'machine/m1'], server)).stdout, 'it was down for 3m20s')
  await patch(Machine, 'm1', { status: { bootID: 'c' } })
  await awaitLines('machine/m1', '3m20s  machine/m1 rebooted after a crash', 'kernel 6.1 to 6.2', 'm1 rebooted\n')
})

test('a unit that leaves a lost machine, and a new leader, are failovers', async () => {
  await create(Unit, serviceUnit('api.service', 'ExecStart=/bin/true', { machineName: 'm9' }))
  for (const machineName of ['', 'm1']) await patch(Unit, 'api.service', { spec: { machineName } })
  await create(Lease, { metadata: { name: 'flotilla-controllers' }, spec: { holderIdentity: 'host-1-758' } })
  await patch(Lease, 'flotilla-controllers', { spec: { holderIdentity: 'host-3-877' } })
  await awaitLines('api', 'was evicted from m9 and moved to m1')
  await awaitLines('controlplane/leader', 'moved to host-3\n', 'on host-1 stopped')
})

test('an eviction becomes a failover only when a pod starts on another machine', async () => {
  const ownerReferences = [ownerReference(await create(StatefulSet, workload('StatefulSet', 'queue')))]
  const start = async (name: string, nodeName: string): Promise<void> => {
    await create(Pod, { metadata: { name, ownerReferences }, spec: podSpec('true', {}, { nodeName }) })
    await patch(Pod, name, { status: { phase: 'Running' } })
  }
  await start('queue-0', 'm9')
  const conditions = [{ type: 'DisruptionTarget', status: 'True', reason: 'DeletionByPodGC' }]
  await patch(Pod, 'queue-0', { status: { conditions } })
  await start('queue-1', 'm9')
  const eviction = 'statefulset/default/queue was evicted from m9'
  await awaitLines('statefulset/queue', `problem              ${eviction}\n`)
  await start('queue-2', 'm8')
  await awaitLines('statefulset/queue', `failover             ${eviction} and moved to m8\n`)
})

test("a Compose service's changes are described in its own terms", async () => {
  const version = (tag: number) =>
    podSpec('true', { image: `app:${tag}`, args: [`key${tag}`], envFrom: [{ secretRef: { name: `env-${tag}` } }] })
  const metadata = { name: 'app', labels: { [MANAGED_BY_LABEL]: MANAGED_BY } }
  await create(Deployment, { ...deployment('app', version(1)), metadata })
  await patch(Deployment, 'app', { spec: { template: { spec: version(2) } } })
  await awaitLines('deployment/app', '  image app:1 → app:2; changed the command, the environment\n')
})

test.run()
