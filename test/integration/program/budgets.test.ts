// deadline: 300 s
/**
 * Compares counts with those in budgets.json, so that added cost cannot go unnoticed. After a change that is worth its
 * cost, run this file with FLOTILLA_RECORD_BUDGETS=1 and commit the result.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  Deployment,
  EndpointSlice,
  Lease,
  Namespace,
  Pod,
  ReplicaSet,
  Service,
} from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { createInformer } from '../../../lib/client/informer.ts'
import { group } from '../../../lib/controller/runnable.ts'
import { simulateNodes } from '../../support/fakes/simulated-nodes.ts'
import { log } from '../../support/log.ts'
import { appContainer, createApp, IN_DEFAULT } from '../../support/objects/sample-app.ts'
import { until } from '../../support/until.ts'
import { config } from '../cli/atomic-manifests.ts'
import { type Daemons, LEASE_SECONDS, PATIENT, startDaemons } from './daemons.ts'

const test = suite('budgets')
const FILE = join(import.meta.dirname, 'budgets.json')
const budgets: Record<string, Record<string, number>> = JSON.parse(readFileSync(FILE, 'utf8'))
const isRecording = process.env.FLOTILLA_RECORD_BUDGETS === '1'
/** Code grows a little with most changes. */
const CODE_TOLERANCE = 1.05
/** A controller merges the changes that arrive together, which depends on timing. */
const MERGING_TOLERANCE = 1.5

/** Writes that happen only once do not fail the test, because it waits for a period without them. */
const IDLE_PERIOD_MS = 20_000

let fleet: Daemons
let idleWritesPerMinute: number
let idleCode: Record<string, number>

test.before(async () => {
  fleet = await startDaemons()
  idleWritesPerMinute = await measureIdleWrites()
  const daemons = ['server', 'controllers', 'standby', 'agent'] as const
  idleCode = Object.fromEntries(daemons.map((name) => [name, fleet.usageOf(name).kilobytes]))
})
test.after(async () => {
  await fleet?.[Symbol.asyncDispose]()
  if (isRecording) writeFileSync(FILE, `${JSON.stringify(budgets, null, 2)}\n`)
})

function check(subject: string, counts: Record<string, number>, tolerance = 1): void {
  if (isRecording) budgets[subject] = counts
  compare(subject, counts, tolerance)
}

function compare(subject: string, counts: Record<string, number>, tolerance = 1): void {
  const exceeded = Object.entries(counts).flatMap(([name, count]) => {
    const budget = budgets[subject]?.[name] ?? 0
    return count > budget * tolerance ? `${name}: ${count}, but its budget is ${budget}` : []
  })
  assert.equal(exceeded, [], `${subject}; see the top of this file`)
}

async function readRevision(): Promise<number> {
  return Number((await fleet.server.admin.list(Namespace)).metadata.resourceVersion)
}

test('the code that the daemons load', () => {
  check('kilobytes of code in a daemon of an empty fleet', idleCode, CODE_TOLERANCE)
  const planners = fleet.usageOf('standby').modules.filter((path) => path.startsWith('controllers/scheduler/'))
  assert.equal(planners, [])
})

test('the writes of an idle fleet', () => {
  const subject = `writes in an idle minute with a lease of ${LEASE_SECONDS} s`
  // The intervals determine this budget, so it is not recorded from a sample.
  compare(subject, { 'one machine and the leader': idleWritesPerMinute })
})

/** Rejects unless there is a period in which the fleet only renews its leases. */
async function measureIdleWrites(): Promise<number> {
  const renewals = new Map<number, string>()
  const leases = createInformer({ client: fleet.server.admin, kind: Lease, log })
  leases.subscribe((key) => renewals.set(Number(leases.get(key)?.metadata.resourceVersion), key))
  const stop = new AbortController()
  const following = leases.start(stop.signal)
  try {
    await leases.ready
    let since = { revision: await readRevision(), atMs: performance.now() }
    const hasBeenIdle = async () => {
      const revision = await readRevision()
      const hasOtherWrite = () => listRevisions(since.revision, revision).some((each) => !renewals.has(each))
      // The watch delivers in order, so a later renewal shows that none before it is missing.
      await until(() => !hasOtherWrite() || Math.max(...renewals.keys()) > revision, { what: 'a renewal', ...PATIENT })
      if (hasOtherWrite()) since = { revision, atMs: performance.now() }
      return performance.now() - since.atMs >= IDLE_PERIOD_MS && revision
    }
    const last = await until(hasBeenIdle, { what: 'a period with only renewals', ...PATIENT })
    const minutes = (performance.now() - since.atMs) / 60_000
    const written = listRevisions(since.revision, last).map((revision) => renewals.get(revision))
    // One renewal of each lease may fall on the edge of the period. A slow host only lowers the rate.
    return Math.floor((written.length - new Set(written).size) / minutes)
  } finally {
    stop.abort()
    await following
  }
}

function listRevisions(after: number, last: number): number[] {
  return Array.from({ length: last - after }, (_, at) => after + at + 1)
}

test('the code and the requests of everyday commands', async () => {
  const settings = JSON.stringify(config('settings', { color: 'blue' }))
  const lines = ['get namespaces', 'get pods -A', 'apply -f -', 'status', 'why machine/m1', 'volume list']
  lines.push('history configmap/settings', 'machine list', 'token list', 'version', '__complete -- get namespaces d')
  const code: Record<string, number> = {}
  const requests: Record<string, number> = {}
  for (const line of lines) {
    // The first run fills the caches.
    await fleet.run(line, settings)
    const usage = await fleet.run(line, settings)
    code[line] = usage.kilobytes
    requests[line] = usage.requests.length
  }
  check('kilobytes of code in a command', code, CODE_TOLERANCE)
  check('requests of a command', requests)
})

test('the writes for a Deployment with one pod and a Service', async () => {
  const { admin } = fleet.server
  await using _nodes = await simulateNodes(admin, { names: ['simulated'], kind: 'Machine' })
  await admin.patch(Machine, 'm1', { type: 'merge', body: { spec: { unschedulable: true } } })
  // Once it is bound, the scheduler knows both changes.
  await admin.create(Pod, { metadata: { name: 'first' }, spec: { containers: [appContainer(1)] } } as never, IN_DEFAULT)
  const hasRun = async () => (await admin.get(Pod, 'first', IN_DEFAULT)).status?.phase === 'Running'
  await until(hasRun, { what: 'a first pod runs', ...PATIENT })
  const counts = new Map<string, number>()
  const watched = [Pod, ReplicaSet, Deployment, EndpointSlice].map((kind) => {
    const informer = createInformer({ client: admin, kind, namespace: 'default', log })
    informer.subscribe(() => counts.set(kind.kind, (counts.get(kind.kind) ?? 0) + 1))
    return informer
  })
  const informers = group('writes', watched)
  const stop = new AbortController()
  const following = informers.start(stop.signal)
  try {
    await informers.ready
    counts.clear()
    await createApp(admin, 'app', 1)
    const isAvailable = async () => (await admin.get(Deployment, 'app', IN_DEFAULT)).status?.availableReplicas === 1
    await until(isAvailable, { what: 'the Deployment is available', ...PATIENT })
    for (const kind of [Deployment, Service]) await admin.delete(kind, 'app', IN_DEFAULT)
    // The slices of the API server stay.
    const isGone = () => watched.every((each) => each.list().every(({ metadata }) => !metadata.name.startsWith('app')))
    await until(isGone, { what: 'the application is gone', ...PATIENT })
    const { Pod: podWrites = 0, ...others } = Object.fromEntries(counts)
    check('writes of a pod on a simulated machine', { 'from creation to deletion': podWrites })
    const total = Object.values(others).reduce((sum, count) => sum + count, 0)
    check('writes of its Deployment, ReplicaSet and EndpointSlice', { total }, MERGING_TOLERANCE)
  } finally {
    stop.abort()
    await following
  }
})

test.run()
