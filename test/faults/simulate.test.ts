// deadline: 1500 s
/**
 * Checks `flotilla simulate failure` against reality. Each seed deploys a random mix of workloads on four machines, and
 * cuts the power of one. SEEDS=3,7 selects seeds.
 */
import * as assert from 'uvu/assert'
import { isWorkloadAvailable } from '../../controllers/simulated-fleet.ts'
import { EndpointSlice, Machine, Pod, Unit } from '../../crds/index.ts'
import { listReadyEndpoints } from '../../lib/domain/diagnosis/report.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { isActive, isReady } from '../../lib/domain/workloads/pod-state.ts'
import type { SimulationReport } from '../../lib/domain/workloads/simulation.ts'
import { runCommand } from '../support/clients/cli.ts'
import { seeded } from '../support/inputs/random.ts'
import { buildClaimPod, IDLE } from '../support/lab/claim-workloads.ts'
import { holdFault, type LabFaults, labFaults } from '../support/lab/lab-faults.ts'
import { apartFrom, spreadOver } from '../support/objects/running-objects.ts'
import {
  claim,
  deployment,
  jobSpec,
  listOf,
  manifest,
  service,
  serviceUnit,
  workload,
} from '../support/objects/workload-objects.ts'
import { type Product, startProduct } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const test = suiteOf('predictions against reality', { needs: ['lab', 'nftables', 'docker'] })
const SEEDS = process.env.SEEDS?.split(',').map(Number) ?? Array.from({ length: 20 }, (_, at) => at + 1)
const MACHINES = ['m1', 'm2', 'm3', 'm4']
const SLOT = 'example.com/slot'
const WAIT = { timeoutMs: 24_000 }
/** Longer than the finite toleration, so that an unpredicted replacement would appear. */
const SETTLE_MS = 4_000
let product: Product
let faults: LabFaults

function pod(fields: object = {}, container: object = {}, claims: string[] = []) {
  const spec = buildClaimPod(IDLE, claims)
  const containers = [{ ...spec.containers[0], ...container }]
  return { ...spec, restartPolicy: 'Always', terminationGracePeriodSeconds: 1, containers, ...fields }
}
const unit = (name: string, spec = {}, xFleet = '') =>
  serviceUnit(`${name}.service`, `ExecStart=/bin/sleep infinity\n[X-Fleet]\n${xFleet}`, spec)
const job = (name: string, spec = {}) => manifest('batch/v1', 'Job', name, { spec: jobSpec(pod(), spec) })
const unreachable = (fields: object) => ({
  tolerations: [{ key: 'node.kubernetes.io/unreachable', operator: 'Exists', effect: 'NoExecute', ...fields }],
})
const slot = { resources: { limits: { [SLOT]: '1' }, requests: { [SLOT]: '1' } } }

/** How many instances each mix runs, and its objects. An instance's name starts with letters that identify its workload. */
type Mix = (size: number) => [instances: number, ...objects: object[]]
const MIXES: Readonly<Record<string, Mix>> = {
  web: () => [2, deployment('web', pod(), { replicas: 2 }), service('web')],
  bare: () => [
    1,
    { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'bare', labels: { app: 'bare' } }, spec: pod() },
    service('bare'),
  ],
  stateful: () => [2, workload('StatefulSet', 'stateful', pod(), { replicas: 2, serviceName: 'stateful' })],
  daemon: () => [4, workload('DaemonSet', 'daemon', pod())],
  jobs: () => [2, job('retrying', { backoffLimit: 3 }), job('fragile', {})],
  parallel: () => [2, job('parallel', { parallelism: 2 })],
  patient: () => [
    2,
    deployment('patient', pod(unreachable({ tolerationSeconds: 2 }))),
    deployment('loyal', pod(unreachable({}))),
  ],
  port: (replicas) => [
    replicas,
    deployment('port', pod({}, { ports: [{ containerPort: 80, hostPort: 8080 }] }), { replicas }),
  ],
  apart: () => [2, deployment('apart', pod(apartFrom('apart', 'zone')), { replicas: 2 })],
  spread: () => [2, deployment('spread', pod(spreadOver('zone', 'spread')), { replicas: 2 })],
  volume: () => [1, claim('volume'), deployment('volume', pod({}, {}, ['volume'])), service('volume')],
  priority: (size) => [
    size,
    deployment('high', pod({ priorityClassName: 'high' }, slot), { replicas: 2 }),
    deployment('low', pod({}, slot), { replicas: size - 2 }),
  ],
  units: () => [3, unit('plain'), unit('pinned', { failover: 'none' }), unit('exclusive', { failover: 'exclusive' })],
  global: () => [4, unit('global', {}, 'Global=true')],
  conflicts: (replicas) => [replicas, unit('rival@', { replicas }, 'Conflicts=rival@*.service')],
  peers: () => [
    4,
    unit('leader'),
    unit('follower', {}, 'MachineOf=leader.service'),
    unit('anchor', { failover: 'none' }),
    unit('tied', {}, 'MachineOf=anchor.service'),
  ],
}

async function flotilla(args: string, stdin = ''): Promise<string> {
  const { code, stdout, stderr } = await runCommand(args.split(' '), { kubeconfig: product.kubeconfig, stdin })
  if (code !== 0 && stderr) throw new Error(`${args}: ${stderr}`)
  return stdout
}
const workloadOf = (name: string) => /^[a-z]+/.exec(name)?.[0] ?? ''

/** The instances that the agents report as running. */
async function listRunning(): Promise<{ name: string; machine: string }[]> {
  const [units, pods] = await Promise.all([product.admin.list(Unit), product.admin.list(Pod)])
  return [
    ...units.items.filter((each) => isWorkloadAvailable({ unit: each, pod: undefined })),
    ...pods.items.filter((each) => isActive(each) && isReady(each)),
  ].map((each) => ({
    name: each.metadata.name,
    machine: (each as Pod).spec.nodeName ?? (each as Unit).spec.machineName ?? '',
  }))
}

async function listServing(): Promise<string[]> {
  const { items } = await product.admin.list(EndpointSlice, { namespace: 'default' })
  const serving = items.filter((each) => listReadyEndpoints([each]).length > 0)
  return serving
    .map(({ metadata }) => workloadOf(metadata.name))
    .filter((name) => name in MIXES)
    .sort()
}

const countReady = async () => (await product.admin.list(Machine)).items.filter(isMachineReady).length

test.before(async () => {
  product = await startProduct(['up', '--machines', '4', '--lease-duration', '8s'], { timeoutMs: 300_000 })
  faults = labFaults(product)
  for (const name of MACHINES) {
    const body = { metadata: { labels: { zone: name === 'm1' ? 'a' : 'b' } } }
    await product.admin.patch(Machine, name, { type: 'merge', body })
    const status = { capacity: { [SLOT]: '1' }, allocatable: { [SLOT]: '1' } }
    await product.admin.patch(Machine, name, { type: 'merge', subresource: 'status', body: { status } })
  }
  await flotilla('apply -f -', listOf([manifest('scheduling.k8s.io/v1', 'PriorityClass', 'high', { value: 100 })]))
})
test.after(async () => {
  await faults?.restore()
  await product?.stop()
})

/** Returns the objects of a seed, and a function that starts them. */
function buildFleet(seed: number) {
  const random = seeded(seed)
  const names = Object.keys(MIXES)
    .map((name) => [random.next(), name] as const)
    .sort(([a], [b]) => a - b)
    .slice(0, 5)
  const mixes = names.map(([, name]) => (MIXES[name] as Mix)(3 + random.below(2)))
  const objects = mixes.flatMap(([, ...all]) => all) as { kind: string }[]
  const instances = mixes.reduce((sum, [count]) => sum + count, 0)
  const services = objects.filter(({ kind }) => kind === 'Service').length
  const isUp = async () => (await listRunning()).length === instances && (await listServing()).length === services
  const deploy = async () => {
    await flotilla('apply -f -', listOf(objects))
    await until(isUp, { what: `${names.map(([, name]) => name)} run`, ...WAIT })
    if (random.chance(0.3)) await flotilla(`cordon ${random.pick(MACHINES)}`)
  }
  return { objects: listOf(objects), deploy }
}

async function compare(seed: number): Promise<void> {
  const [before, serving] = [await listRunning(), await listServing()]
  const victim = seeded(-seed).pick(before).machine
  const { findings = [] } =
    (JSON.parse(await flotilla(`simulate failure ${victim} -o json`)) as SimulationReport).results[0] ?? {}
  const named = (...effects: string[]) =>
    findings.flatMap(({ effect, object }) => (effects.includes(effect) && object?.name) || [])
  const predicted = {
    running: before.flatMap(({ name }) => (named('down', 'stops').includes(name) ? [] : workloadOf(name))).sort(),
    serving: serving.filter((name) => !named('noEndpoint').includes(name)),
  }
  // The partition keeps the machine out of the fleet when it boots again.
  await faults.cut(victim, 'both')
  await faults.killMachine(victim)
  await until(async () => (await countReady()) === 3, { what: `${victim} is lost`, ...WAIT })
  const check = async () => {
    const running = (await listRunning()).flatMap(({ name, machine }) => (machine === victim ? [] : workloadOf(name)))
    assert.is(
      JSON.stringify({ running: running.sort(), serving: await listServing() }),
      JSON.stringify(predicted),
      JSON.stringify({ running, findings }),
    )
    return true
  }
  await until(check, { what: 'the prediction comes true', timeoutMs: 15_000 }).catch(check)
  await holdFault(SETTLE_MS)
  await check()
  console.log(
    `seed ${seed}: lost ${victim}; recovered: ${named('moves').map(workloadOf)}; down: ${named('down', 'stops').map(workloadOf)}`,
  )
}

for (const seed of SEEDS)
  test(`seed ${seed}: the predicted workloads recover, and no others`, async () => {
    const { objects, deploy } = buildFleet(seed)
    try {
      await deploy()
      await compare(seed)
    } catch (error) {
      // The runner reports failures only at the end of a long run.
      console.log(`seed ${seed}:`, error)
      throw error
    } finally {
      await faults.restore()
      await flotilla(`uncordon ${MACHINES.join(' ')}`)
      await flotilla('delete --wait=false -f -', objects)
      const isEmpty = async () =>
        (await Promise.all([product.admin.list(Unit), product.admin.list(Pod)])).every(({ items }) => !items[0])
      await until(async () => (await countReady()) === 4 && (await isEmpty()), {
        what: 'the fleet is back and empty',
        ...WAIT,
      })
    }
  })

test.run()
