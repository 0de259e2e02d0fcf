/** Measures the control plane's CPU time for one change and at idle, in a fleet and in one that is ten times larger. */
import { randomUUID } from 'node:crypto'
import { EventEmitter, once } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import pino from 'pino'
import { DaemonSet, Pod, PodDisruptionBudget } from '../../crds/kubernetes/index.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { UpdatePolicy } from '../../crds/update-policy/update-policy.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { createInformer } from '../../lib/client/informer.ts'
import { podConditions, simulateNodes } from '../support/fakes/simulated-nodes.ts'
import { appContainer, createFullApp, IN_DEFAULT } from '../support/objects/sample-app.ts'
import { until } from '../support/until.ts'
import { within } from '../support/within.ts'
import { REPLICAS } from './control-plane/phases.ts'
import { numbered, type Plane, startPlane, totalCpuSeconds } from './control-plane/planes.ts'
import { atMost, type Benchmark, type Settings } from './harness/figure.ts'
import { collector } from './harness/rounds.ts'

/** The smaller fleet. */
const MACHINES = 5
const APPS_PER_MACHINE = 6
const UNITS_PER_MACHINE = 20
const GROWTH = 10
const APP_LABEL = 'app.kubernetes.io/name'
const CONTENT = '[Service]\nExecStart=/bin/true\n'
/** A change follows the visible effect of the previous one and this pause, so that controllers cannot combine them. */
const PACE_MS = 25
const CHANGES = 200
/** Without a warm-up, the larger fleet would benefit from the code that was compiled while it was filled. */
const WARM_UP_CHANGES = 600
const IDLE_MS = 10_000
const PATIENT = { timeoutMs: 120_000 }

/** In ms of CPU time. */
interface Costs {
  readonly pod: number
  readonly machine: number
  /** Per second. */
  readonly idle: number
}

export const changeCost: Benchmark = {
  name: 'change-cost',
  asks: `CPU time of the API server and the controllers for one change, in a fleet and in one ${GROWTH} times larger`,
  async run(settings) {
    const collect = collector()
    const machines = settings.quick ? 1 : MACHINES
    const [small, large] = [await measure(machines, settings), await measure(machines * GROWTH, settings)]
    const rows = [
      ['pod', "a pod's readiness changes", atMost(1.5)],
      ['machine', "a machine's label changes", atMost(1.5)],
      ['idle', 'one idle second', undefined],
    ] as const
    for (const [key, what, goal] of rows) {
      collect.add(describeFleet(machines), what, 'µs', small[key] * 1_000)
      collect.add(describeFleet(machines * GROWTH), what, 'µs', large[key] * 1_000)
      if (goal) collect.add('larger ÷ smaller', what, '×', large[key] / small[key], goal)
    }
    return {
      figures: collect.figures(),
      notes: [
        `each Deployment of ${REPLICAS} pods has a Service, a volume, a budget and a NetworkPolicy; there is a DaemonSet, a Global unit and an UpdatePolicy`,
        'idle CPU time includes the lease renewals of the machines, and is subtracted from the cost of a change',
        'the simulated machines watch only their own pods; real agents also watch EndpointSlices and policy peers',
      ],
    }
  },
}

function describeFleet(machines: number): string {
  return `${machines} machines, ${machines * APPS_PER_MACHINE * REPLICAS} pods, ${machines * UNITS_PER_MACHINE} units`
}

async function measure(machines: number, { quick, report }: Settings): Promise<Costs> {
  report(`${describeFleet(machines)}: creating`)
  await using plane = await startPlane('embedded')
  const { client } = plane
  const names = numbered('node', machines)
  await using nodes = await simulateNodes(client, { names, kind: 'Machine' })
  await using budgets = followBudgets(client)
  await populate(client, machines)
  const apps = numbered('app', machines * APPS_PER_MACHINE)
  for (const app of apps) await budgets.reaches(app, REPLICAS)
  const podOfApp = new Map(nodes.pods().map(({ metadata }) => [metadata.labels?.[APP_LABEL], metadata.name]))
  // A pod of each application becomes unready and then ready again.
  const changePod = async (at: number): Promise<void> => {
    const [app = '', isReady] = [apps[Math.floor(at / 2) % apps.length], at % 2 === 1]
    const body = { status: { conditions: podConditions(isReady) } }
    await client.patch(Pod, podOfApp.get(app) ?? '', { ...IN_DEFAULT, type: 'merge', subresource: 'status', body })
    await budgets.reaches(app, isReady ? REPLICAS : REPLICAS - 1)
  }
  const changeMachine = (at: number) => {
    const body = { metadata: { labels: { changed: randomUUID() } } }
    return client.patch(Machine, names[at % machines] ?? '', { type: 'merge', body })
  }
  const [warmUp, changes] = quick ? [2, 20] : [WARM_UP_CHANGES, CHANGES]
  report(`${describeFleet(machines)}: warming up`)
  for (let at = 0; at < warmUp; at++) await Promise.all([changePod(at), changeMachine(at)])
  await settle(client, machines)
  report(`${describeFleet(machines)}: measuring`)
  const paced = (change: (at: number) => Promise<unknown>) => async () => {
    for (let at = 0; at < changes; at++) await change(at).then(() => delay(PACE_MS))
    await settle(client, machines)
  }
  const [pod, machine] = [await cpuOf(plane, paced(changePod)), await cpuOf(plane, paced(changeMachine))]
  const rest = await cpuOf(plane, () => delay(quick ? 1_000 : IDLE_MS))
  const idle = rest.cpuMs / rest.seconds
  const perChange = ({ cpuMs, seconds }: typeof rest) => (cpuMs - idle * seconds) / changes
  if (!quick && Math.min(perChange(pod), perChange(machine)) <= 0)
    throw new Error('the control plane was not idle; repeat on a quiet host')
  return { pod: perChange(pod), machine: perChange(machine), idle }
}

function followBudgets(client: ApiClient) {
  const changes = new EventEmitter()
  const onChange = (key: string) => void changes.emit(key)
  const budgets = createInformer({ client, kind: PodDisruptionBudget, log: pino({ level: 'silent' }), onChange })
  const stop = new AbortController()
  const running = budgets.start(stop.signal)
  return {
    /** Resolves when the application's budget counts this many healthy pods. */
    reaches: async (app: string, healthy: number): Promise<void> => {
      const key = `default/${app}`
      while (budgets.get(key)?.status?.currentHealthy !== healthy)
        await within(PATIENT.timeoutMs, once(changes, key), `budget ${app} counts ${healthy} healthy pods`)
    },
    [Symbol.asyncDispose]: async () => {
      stop.abort()
      await running
    },
  }
}

async function cpuOf(plane: Plane, work: () => Promise<void>) {
  const [startMs, before] = [performance.now(), await totalCpuSeconds(plane)]
  await work()
  return { cpuMs: ((await totalCpuSeconds(plane)) - before) * 1_000, seconds: (performance.now() - startMs) / 1_000 }
}

/**
 * Waits for the controllers' backlog, which would otherwise count toward the next measurement. It is judged by writes,
 * because CPU use says little on a busy host.
 */
async function settle(client: ApiClient, machines: number): Promise<void> {
  const revision = async () => Number((await client.list(UpdatePolicy)).metadata.resourceVersion)
  const isSettled = async (): Promise<boolean> => {
    const [startMs, before] = [performance.now(), await revision()]
    await delay(1_000)
    const writes = (await revision()) - before
    // Each machine renews its lease every 10 s, and the control plane has a few leases of its own.
    return writes <= (machines * (performance.now() - startMs)) / 10_000 + 3
  }
  await until(isSettled, { what: 'only leases are written', ...PATIENT })
}

async function populate(client: ApiClient, machines: number): Promise<void> {
  const labels = { app: 'daemon' }
  const template = { metadata: { labels }, spec: { containers: [appContainer(1)] } }
  const daemon = { metadata: { name: 'daemon' }, spec: { selector: { matchLabels: labels }, template } }
  await client.create(DaemonSet, daemon, IN_DEFAULT)
  await client.create(Unit, {
    metadata: { name: 'global.service' },
    spec: { content: `${CONTENT}[X-Fleet]\nGlobal=true\n` },
  })
  await client.create(UpdatePolicy, { metadata: { name: 'all' }, spec: {} })
  await forEachConcurrently(numbered('unit', machines * UNITS_PER_MACHINE), 16, async (name) => {
    await client.create(Unit, {
      metadata: { name: `${name}.service` },
      spec: { content: CONTENT },
    })
  })
  await forEachConcurrently(numbered('app', machines * APPS_PER_MACHINE), 16, (name) =>
    createFullApp(client, name, REPLICAS),
  )
}
