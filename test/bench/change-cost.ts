/** Measures the control plane's CPU time for one change and at idle, in a fleet and in one that is ten times larger. */
import { setTimeout as delay } from 'node:timers/promises'
import { DaemonSet, Pod, PodDisruptionBudget } from '../../crds/kubernetes/index.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { Unit } from '../../crds/unit/unit.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { forEachConcurrently } from '../../lib/controller/controller.ts'
import { podConditions, simulateNodes } from '../support/fakes/simulated-nodes.ts'
import { appContainer, createFullApp, IN_DEFAULT } from '../support/sample-app.ts'
import { until } from '../support/until.ts'
import { REPLICAS } from './control-plane/phases.ts'
import { numbered, type Plane, startPlane, totalCpuSeconds } from './control-plane/planes.ts'
import { atMost, type Benchmark, type Settings } from './harness/figure.ts'
import { collector } from './harness/rounds.ts'

/** The smaller fleet. */
const MACHINES = 5
const APPS_PER_MACHINE = 6
const UNITS_PER_MACHINE = 20
const GROWTH = 10
/** Changes are this far apart, so that controllers cannot combine them. */
const PACE_MS = 25
/** The control plane has settled when it uses less than this much CPU time in `ms`. */
const SETTLED = { ms: 1_000, cpuMs: 60 }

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
        `each Deployment of ${REPLICAS} pods has a Service, a volume, a budget and a NetworkPolicy; there is one DaemonSet`,
        'idle CPU time includes the lease renewals of the machines, and is subtracted from the cost of a change',
        'the simulated machines watch only their own pods; real agents also watch EndpointSlices and policy peers',
      ],
    }
  },
}

function describeFleet(machines: number): string {
  return `${machines} machines, ${machines * APPS_PER_MACHINE * REPLICAS} pods, ${machines * UNITS_PER_MACHINE} units`
}

async function measure(machines: number, { quick, say }: Settings): Promise<Costs> {
  say(describeFleet(machines))
  await using plane = await startPlane('embedded')
  const { client } = plane
  const names = numbered('node', machines)
  await using nodes = await simulateNodes(client, { names, kind: 'Machine' })
  await populate(client, machines)
  const pods = nodes.pods().filter(({ spec }) => spec.volumes?.some(({ name }) => name === 'data'))
  // Each pod becomes unready and then ready again.
  const changePod = (at: number) => {
    const body = { status: { conditions: podConditions(at % 2 === 1) } }
    const name = pods[Math.floor(at / 2) % pods.length]?.metadata.name ?? ''
    return client.patch(Pod, name, { ...IN_DEFAULT, type: 'merge', subresource: 'status', body })
  }
  const changeMachine = (at: number) => {
    const body = { metadata: { labels: { changed: String(Date.now()) } } }
    return client.patch(Machine, names[at % machines] ?? '', { type: 'merge', body })
  }
  const changes = quick ? 20 : 200
  // Without a warm-up, the larger fleet would benefit from the code that was compiled while it was filled.
  for (let at = 0; at < changes * 5; at++) await Promise.all([changePod(at), changeMachine(at)])
  await settle(plane)
  const paced = (change: (at: number) => Promise<unknown>) => async () => {
    for (let at = 0; at < changes; at++) await Promise.all([change(at), delay(PACE_MS)])
    await settle(plane)
  }
  const [pod, machine] = [await cpuOf(plane, paced(changePod)), await cpuOf(plane, paced(changeMachine))]
  const rest = await cpuOf(plane, () => delay(quick ? 1_000 : 10_000))
  const idle = rest.cpuMs / rest.seconds
  const perChange = ({ cpuMs, seconds }: typeof rest) => (cpuMs - idle * seconds) / changes
  if (Math.min(perChange(pod), perChange(machine)) <= 0)
    throw new Error('the control plane was not idle; repeat on a quiet host')
  return { pod: perChange(pod), machine: perChange(machine), idle }
}

async function cpuOf(plane: Plane, work: () => Promise<void>) {
  const [begunMs, before] = [performance.now(), await totalCpuSeconds(plane)]
  await work()
  return { cpuMs: ((await totalCpuSeconds(plane)) - before) * 1_000, seconds: (performance.now() - begunMs) / 1_000 }
}

/** Waits for the controllers' backlog, which would otherwise count toward the next measurement. */
async function settle(plane: Plane): Promise<void> {
  const isSettled = async () => (await cpuOf(plane, () => delay(SETTLED.ms))).cpuMs < SETTLED.cpuMs
  await until(isSettled, { what: 'the control plane is idle', timeoutMs: 60_000 })
}

async function populate(client: ApiClient, machines: number): Promise<void> {
  const labels = { app: 'daemon' }
  const template = { metadata: { labels }, spec: { containers: [appContainer(1)] } }
  const daemon = { metadata: { name: 'daemon' }, spec: { selector: { matchLabels: labels }, template } }
  await client.create(DaemonSet, daemon, IN_DEFAULT)
  await forEachConcurrently(numbered('unit', machines * UNITS_PER_MACHINE), 16, async (name) => {
    await client.create(Unit, {
      metadata: { name: `${name}.service` },
      spec: { content: '[Service]\nExecStart=/bin/true\n' },
    })
  })
  await forEachConcurrently(numbered('app', machines * APPS_PER_MACHINE), 16, (name) =>
    createFullApp(client, name, REPLICAS),
  )
  const isHealthy = async () =>
    (await client.list(PodDisruptionBudget)).items.every(({ status }) => status?.currentHealthy === REPLICAS)
  await until(isHealthy, { what: 'all pods are ready', timeoutMs: 600_000 })
}
