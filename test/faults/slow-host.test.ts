// deadline: 1800 s
/** A slow host is slow, not broken: a whole fleet of two machines, with their Dockers, on a quarter of one core. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { EVENT_NAMESPACE } from '../../crds/group.ts'
import { Deployment, Event, Job, Lease, Pod } from '../../crds/index.ts'
import { DOCKER_SOCKET, openEngine } from '../../node-agent/pods/engine.ts'
import { FAULT_REQUIREMENTS } from '../support/lab/lab-faults.ts'
import { type CpuLimit, limitCpu } from '../support/lab/limits.ts'
import { findInitPid } from '../support/lab/traces.ts'
import { BUSYBOX, importBusybox } from '../support/pods/dockerd.ts'
import { flotilla, type Product, startProduct } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { removeTree, tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'

const test = suiteOf('a fleet on a quarter of one core', { needs: [...FAULT_REQUIREMENTS, 'docker'] })
const MACHINES = ['m1', 'm2']
const JOBS = 50
const REPLICAS = 4
const MARKERS = '/var/lib/markers'
const CALL = { namespace: 'default', timeoutMs: 60_000 }
const STEP_MS = 240_000

let limit: CpuLimit
let product: Product
/** Names of the processes seen inside and outside the limit. */
const [limited, escaped] = [new Set<string>(), new Set<string>()]

test.before(async () => {
  limit = await limitCpu(0.25)
  const args = ['up', '--machines', String(MACHINES.length), '--lease-duration', '60s', '--log-level', 'info']
  product = await startProduct(args, { before: limit.prefix, timeoutMs: 600_000 })
  for (const machine of MACHINES) await importBusybox(await openEngine(await pathOn(machine, DOCKER_SOCKET)), tempDir())
})
test.after(async () => {
  await product?.admin.close()
  await product?.process.stop('SIGINT', { timeoutMs: 300_000 })
  if (product) removeTree(product.dataDir)
  await limit?.[Symbol.asyncDispose]()
})

async function pathOn(machine: string, path: string): Promise<string> {
  return `/proc/${await findInitPid(product.dataDir, machine)}/root${path}`
}

/** Also samples where the fleet's processes run. Polls rarely, because the server answers from the same quarter core. */
async function waitFor(what: string, condition: () => Promise<boolean>): Promise<void> {
  const startMs = performance.now()
  let polledMs = Number.NEGATIVE_INFINITY
  const poll = () => {
    if (performance.now() - polledMs < 3_000) return false
    polledMs = performance.now()
    for (const { command, isLimited } of limit.processesBelow(product.process.pid))
      (isLimited ? limited : escaped).add(command)
    return condition()
  }
  await until(poll, { what, timeoutMs: STEP_MS })
  console.log(`${what}: ${Math.round((performance.now() - startMs) / 1_000)} s`)
}

async function rollOut(): Promise<void> {
  const labels = { app: 'web' }
  const template = (version: string) => {
    const command = ['sh', '-c', `trap 'exit 0' TERM; echo ${version}; sleep 86400 & wait`]
    return { metadata: { labels }, spec: { containers: [{ name: 'web', image: BUSYBOX, command }] } }
  }
  const isAt = (generation: number) => async () => {
    const { status } = await product.admin.get(Deployment, 'web', CALL)
    const counts = [status?.replicas, status?.updatedReplicas, status?.availableReplicas]
    return status?.observedGeneration === generation && counts.every((count) => count === REPLICAS)
  }
  const spec = { replicas: REPLICAS, selector: { matchLabels: labels }, template: template('v1') }
  await product.admin.create(Deployment, { metadata: { name: 'web' }, spec }, CALL)
  await waitFor('first version available', isAt(1))
  await product.admin.patch(Deployment, 'web', { ...CALL, type: 'merge', body: { spec: { template: template('v2') } } })
  await waitFor('rollout complete', isAt(2))
}

/** Every third Job fails, each with a code of its own. */
const exitCodeOf = (index: number) => (index % 3 === 2 ? index : 0)

async function runJobs(): Promise<readonly Job[]> {
  for (let index = 0; index < JOBS; index++) {
    const code = exitCodeOf(index)
    const command = ['sh', '-c', `echo ${code} >>/markers/$(hostname) && exit ${code}; exit 99`]
    const spec = {
      restartPolicy: 'Never' as const,
      containers: [
        { name: 'job', image: BUSYBOX, command, volumeMounts: [{ name: 'markers', mountPath: '/markers' }] },
      ],
      volumes: [{ name: 'markers', hostPath: { path: MARKERS, type: 'DirectoryOrCreate' as const } }],
    }
    const job = { metadata: { name: `job-${index}` }, spec: { backoffLimit: 0, template: { spec } } }
    await product.admin.create(Job, job, CALL)
  }
  const jobs = async () => (await product.admin.list(Job, CALL)).items
  await waitFor(`${JOBS} Jobs finished`, async () => (await jobs()).every(outcomeOf))
  return jobs()
}

function outcomeOf({ status }: Job): string | undefined {
  return status?.conditions?.find(({ type, status }) => status === 'True' && ['Complete', 'Failed'].includes(type))
    ?.type
}

/** `pod: content` of every marker. A container that ran twice has written two lines. */
async function readMarkers(): Promise<string[]> {
  const directories = await Promise.all(MACHINES.map((machine) => pathOn(machine, MARKERS)))
  return directories.flatMap((directory) =>
    readdirSync(directory).map((pod) => `${pod}: ${readFileSync(join(directory, pod), 'utf8').trim()}`),
  )
}

test('a rollout and 50 Jobs complete under one leader, and every reported exit code is the real one', async () => {
  await rollOut()
  for (const job of await runJobs()) {
    const index = Number(job.metadata.name.slice('job-'.length))
    assert.is(outcomeOf(job), exitCodeOf(index) === 0 ? 'Complete' : 'Failed', job.metadata.name)
  }
  const { items: pods } = await product.admin.list(Pod, { ...CALL, labelSelector: 'job-name' })
  const reported = pods.map(
    ({ metadata, status }) => `${metadata.name}: ${status?.containerStatuses?.[0]?.state?.terminated?.exitCode}`,
  )
  assert.is(reported.length, JOBS)
  assert.equal(reported.toSorted(), (await readMarkers()).toSorted())

  const lease = await product.admin.get(Lease, 'flotilla-controllers', { ...CALL, namespace: EVENT_NAMESPACE })
  assert.is(lease.spec?.leaseTransitions, 0)
  const lines = product.process.lines
  assert.is(lines.filter((line) => line.includes('became leader')).length, 1)
  const { items: events } = await product.admin.list(Event, CALL)
  assert.not.ok(
    events.some(({ reason }) => reason === 'LeaseExpired'),
    'a machine lease expired',
  )
  const cli = await flotilla(['get', 'machines'], { kubeconfig: product.kubeconfig, timeoutMs: 60_000 })
  assert.is(cli.code, 0, cli.stderr)

  assert.equal([...escaped], [], 'processes outside the CPU limit')
  for (const command of ['systemd', 'dockerd', 'containerd', 'sleep']) assert.ok(limited.has(command), command)
  assert.ok(limit.throttledPeriods() > 0, 'the limit was never enforced')
  const warnings = [
    ...lines.filter((line) => /"level":[45]0/.test(line)),
    ...events
      .filter(({ type, reason }) => type === 'Warning' && reason !== 'BackoffLimitExceeded')
      .map(({ reason, message }) => `${reason}: ${message}`),
  ]
  console.log(`throttled in ${limit.throttledPeriods()} periods; ${warnings.length} warnings`, warnings.slice(0, 10))
})

test.run()
