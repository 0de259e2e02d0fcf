// deadline: 60 s
/**
 * Rolls out a release to 203 simulated machines through the real API server, while two concurrent controllers are
 * repeatedly disconnected. Invariants are checked at every revision of the watch history.
 */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createUpdates } from '../../../controllers/update/index.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import { isDraining } from '../../../crds/machine/drain.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import { forEachConcurrently } from '../../../lib/async/concurrently.ts'
import { writeUnlessChanged } from '../../../lib/client/api-error.ts'
import { connect } from '../../../lib/client/client.ts'
import { createInformer } from '../../../lib/client/informer.ts'
import { setCondition } from '../../../lib/controller/conditions.ts'
import { createController, DONE } from '../../../lib/controller/controller.ts'
import { group } from '../../../lib/controller/runnable.ts'
import { startTestServer } from '../../support/api/api-server.ts'
import { firstStatus, isDown, simulateUpdateStep } from '../../support/fakes/simulated-update.ts'
import { log } from '../../support/log.ts'
import { until } from '../../support/until.ts'

const test = suite('a rollout through the API')

const MACHINES = 203
const MOST = 25
const server = await startTestServer()
const { admin } = server
const stopping = new AbortController()
const running: Promise<unknown>[] = []
const controllers: (() => Promise<void>)[] = []

test.after(async () => {
  await Promise.all(controllers.map((cutOff) => cutOff()))
  stopping.abort()
  await Promise.all(running)
  await server[Symbol.asyncDispose]()
})

/** A controller with its own connection. Once disconnected, it cannot finish its current operation. */
function startController(): () => Promise<void> {
  const client = connect({ kubeconfigPath: server.kubeconfigPath })
  const stop = new AbortController()
  const machines = createInformer({ client, kind: Machine, log })
  const events = { record: () => undefined }
  const ended = group('cut off', [machines, createUpdates({ client, machines, events, log })]).start(stop.signal)
  return async () => {
    await client.close()
    stop.abort()
    await ended
  }
}

/** Reports each machine's status as its agent and the drain controller would. */
function playMachines(bad: readonly string[]): void {
  const machines = createInformer({ client: admin, kind: Machine, log, onChange: (name) => agents.enqueue(name) })
  const agents = createController({
    name: 'played agents',
    log,
    workers: 16,
    reconcile: async ({ name }, { signal }) => {
      const machine = machines.get(name)
      const status = machine && statusOf(machine, bad)
      if (machine && status)
        await writeUnlessChanged(
          async () => void (await admin.update(Machine, { ...machine, status }, { subresource: 'status', signal })),
        )
      return DONE
    },
  })
  running.push(group('machines', [machines, agents]).start(stopping.signal))
}

function statusOf(machine: Readonly<Machine>, bad: readonly string[]): Machine['status'] {
  const now = new Date()
  const played = simulateUpdateStep(machine, { bad, now })
  const { conditions = [], ...status } = played ?? machine.status ?? {}
  const others = conditions.filter(({ type }) => type !== 'Drained')
  const observedGeneration = machine.metadata.generation ?? 0
  const reported = conditions.find(({ type }) => type === 'Drained')
  if (!isDraining(machine)) return played && { ...status, conditions: others }
  if (!played && reported?.observedGeneration === observedGeneration) return undefined
  const drained = { type: 'Drained', status: 'True', reason: 'Drained', message: '', observedGeneration } as const
  return { ...status, conditions: setCondition(conditions, drained, now) }
}

type Seen =
  | { readonly kind: 'Machine'; readonly object: Machine }
  | { readonly kind: 'UpdatePolicy'; readonly object: UpdatePolicy }

/** Records all subsequent writes, for inspection in revision order. */
async function record(): Promise<Seen[]> {
  const seen: Seen[] = []
  const { metadata } = await admin.list(Machine)
  for (const kind of [Machine, UpdatePolicy]) running.push(follow(kind, metadata.resourceVersion, seen))
  return seen
}

/** The watch closes whenever this process is busy for long; the next one resumes from there. */
async function follow(kind: typeof Machine | typeof UpdatePolicy, from: string, seen: Seen[]): Promise<void> {
  let resourceVersion = from
  const onEvent = ({ object }: { readonly object: unknown }): void => {
    const one = { kind: kind.kind, object } as Seen
    resourceVersion = one.object.metadata.resourceVersion ?? resourceVersion
    if (one.object.metadata.name) seen.push(one)
  }
  const { signal } = stopping
  while (!signal.aborted) {
    const ended = admin.watch(kind as Kind, { resourceVersion, signal, onEvent })
    await ended.catch((error: unknown) => log.warn({ err: error }, 'watch ended'))
    await nextTurn()
  }
}

const revisionOf = ({ object }: Seen) => BigInt(object.metadata.resourceVersion ?? 0)

function checkHistory(seen: readonly Seen[]): number {
  const down = new Set<string>()
  let holders: readonly string[] = []
  let most = 0
  for (const { kind, object } of seen.toSorted((one, other) => (revisionOf(one) < revisionOf(other) ? -1 : 1))) {
    if (kind === 'UpdatePolicy') {
      holders = object.status?.holders ?? []
      assert.ok(holders.length <= MOST, `${holders.length} have a reboot lock`)
    } else if (isDown(object)) down.add(object.status?.machineID ?? '')
    else down.delete(object.status?.machineID ?? '')
    const unlocked = [...down].find((machine) => !holders.includes(machine))
    if (unlocked !== undefined)
      assert.unreachable(`${unlocked} is down without a reboot lock: ${storyOf(unlocked, seen)}`)
    most = Math.max(most, down.size)
  }
  return most
}

function storyOf(id: string, seen: readonly Seen[]): string {
  const lines = seen.flatMap((one) => {
    const revision = revisionOf(one)
    if (one.kind === 'UpdatePolicy') return `${revision} ${one.object.status?.holders?.includes(id) ? 'lock' : '-'}`
    const { spec, status, metadata } = one.object
    if (status?.machineID !== id) return []
    const { phase, bootID } = status.update ?? {}
    const reported = { phase, bootID, ...spec?.desiredUpdate, annotations: metadata.annotations }
    return `${revision} ${JSON.stringify(reported)}`
  })
  return lines
    .filter((line, at) => line.includes('{') || line.split(' ')[1] !== lines[at - 1]?.split(' ')[1])
    .join('\n')
}

async function createMachines(): Promise<void> {
  const names = Array.from({ length: MACHINES }, (_, at) => `m${at}`)
  const create = async (name: string) => {
    const machine = await admin.create(Machine, { metadata: { name } })
    await admin.update(Machine, { ...machine, status: firstStatus(name) }, { subresource: 'status' })
  }
  await forEachConcurrently(names, 16, create)
}

const statusNow = async () => (await admin.get(UpdatePolicy, 'base')).status

test('maxUnavailable is respected whichever controller is the leader', async () => {
  await createMachines()
  const seen = await record()
  playMachines(['3.0'])
  await admin.create(UpdatePolicy, {
    metadata: { name: 'base' },
    spec: { release: { version: '2.0' }, maxUnavailable: MOST, limits: { concurrentDownloads: MACHINES } },
  })
  controllers.push(startController(), startController())
  for (const share of [0.1, 0.3, 0.5, 0.7]) {
    const isFar = async () => ((await statusNow())?.updated ?? 0) >= share * MACHINES
    await until(isFar, { what: `${share} of the machines`, timeoutMs: 10_000 })
    await controllers.shift()?.()
    controllers.push(startController())
  }
  await until(async () => (await statusNow())?.phase === 'Complete', { what: 'all machines', timeoutMs: 10_000 })
  // Each kind has its own watch, and either may lag.
  const last = [await admin.get(UpdatePolicy, 'base'), ...(await admin.list(Machine)).items]
  const isWhole = () => {
    const versions = new Set(seen.map(({ object }) => object.metadata.resourceVersion))
    return last.every(({ metadata }) => versions.has(metadata.resourceVersion))
  }
  await until(isWhole, { what: 'the whole history' })
  const most = checkHistory(seen)
  assert.ok(most > 1, `${most} at once`)

  // The next release is bad: its first machine falls back, and no other machine reboots.
  const next = { release: { version: '3.0' }, limits: { concurrentDownloads: 5 } }
  await admin.patch(UpdatePolicy, 'base', { type: 'merge', body: { spec: next } })
  await until(async () => (await statusNow())?.phase === 'Halted', { what: 'a halt', timeoutMs: 10_000 })
  const { items } = await admin.list(Machine)
  assert.is(items.filter(({ status }) => !status?.bootID?.endsWith('-2')).length, 1)
})

test.run()
