/** The rows of the availability table. Each operation acts on the Units and on the pods at the same time. */
import * as assert from 'uvu/assert'
import { Machine, UpdatePolicy } from '../../../crds/index.ts'
import { buildPodServers, buildUnitServers } from '../../support/availability/workloads.ts'
import { until } from '../../support/until.ts'
import { buildServers, type Fleet, SERVICES, SLOW, SOURCES } from './fleet.ts'

export interface Operation {
  readonly name: string
  readonly servers?: readonly object[]
  /** Resolves when the operation is complete. */
  run(fleet: Fleet): Promise<unknown>
  /** With replacements that do not become ready: resolves when the operation has reported that. */
  runStalled(fleet: Fleet): Promise<Stalled | undefined>
}

interface Stalled {
  /** Resolves when the operation has continued to its end, after the replacements have become ready. */
  readonly completion: Promise<unknown>
}

const WORKLOADS = ['unit/units@.service', 'deployment/pods']
const UNIT_AWAITED = /units@\S+ is not ready on m\d/
const POD_AWAITED = /last available replica, and pods-\S+ is not ready on m\d/

async function untilBothAwaited(fleet: Fleet, kind: string): Promise<void> {
  await fleet.untilReported(kind, UNIT_AWAITED)
  await fleet.untilReported(kind, POD_AWAITED)
}

async function untilRolledOut(fleet: Fleet, version: string): Promise<void> {
  await fleet.run('apply -f - --wait --min-ready 0s', 0, buildServers({ version }))
}

const rollout: Operation = {
  name: 'rollout',
  run: async (fleet) => {
    await fleet.apply(buildServers({ version: '2' }))
    await untilRolledOut(fleet, '2')
  },
  runStalled: async (fleet) => {
    await fleet.apply(buildServers({ version: 'broken', spec: { progressDeadlineSeconds: 10 } }))
    await fleet.lab.kubectl('wait', '--for=condition=Progressing=False', '--timeout=60s', ...WORKLOADS)
    return { completion: untilRolledOut(fleet, '3') }
  },
}

function applyWith(flag: string): Operation {
  return {
    name: `apply ${flag}`,
    run: (fleet) => fleet.run(`apply -f - ${flag} --min-ready 1s`, 0, buildServers({ version: '2' })),
    runStalled: async (fleet) => {
      // Only the new version is broken, so that a revert can succeed.
      await fleet.setStalled(false)
      const command = `apply -f - ${flag} --min-ready 1s --timeout 20s`
      await Promise.all(buildServers({ version: 'broken' }).map((workload) => fleet.run(command, 1, [workload])))
      return flag === '--atomic' ? undefined : { completion: untilRolledOut(fleet, '1') }
    },
  }
}

const restart: Operation = {
  name: 'restart',
  run: (fleet) => Promise.all(WORKLOADS.map((workload) => fleet.run(`restart ${workload}`))),
  runStalled: async (fleet) => {
    await Promise.all(WORKLOADS.map((workload) => fleet.run(`restart ${workload} --timeout 12s`, 1)))
    return { completion: untilRolledOut(fleet, '1') }
  },
}

function buildBudget(name: string): object {
  const spec = { minAvailable: 1, selector: { matchLabels: { app: name } } }
  return { apiVersion: 'policy/v1', kind: 'PodDisruptionBudget', metadata: { name }, spec }
}

async function evictFromBoth(fleet: Fleet): Promise<void> {
  await fleet.setCordoned('m2', true)
  await fleet.lab.kubectl('drain', 'm1')
  await fleet.setCordoned('m1', false)
  await fleet.lab.kubectl('drain', 'm2')
}

const eviction: Operation = {
  name: 'eviction under a budget',
  servers: [
    buildUnitServers({ name: 'units', spec: { maxUnavailable: 2 } }),
    buildPodServers({ name: 'pods' }),
    ...SERVICES.map(buildBudget),
  ],
  run: evictFromBoth,
  runStalled: async (fleet) => {
    const completion = evictFromBoth(fleet)
    await fleet.untilReported('machines', /the disruption budget units needs 1 and has 1/)
    return { completion }
  },
}

async function drainFirst(fleet: Fleet): Promise<void> {
  await fleet.run('drain m1 --dry-run')
  await fleet.run('drain m1')
  await fleet.setCordoned('m1', false)
}

const drain: Operation = {
  name: 'drain and its simulation',
  run: async (fleet) => {
    await drainFirst(fleet)
    await fleet.run('drain m2')
  },
  runStalled: async (fleet) => {
    await drainFirst(fleet)
    const output = await fleet.run('drain m2 --timeout 10s', 1)
    const prediction = await fleet.run('drain m2 --dry-run -o json', 1)
    for (const text of [output, prediction]) {
      assert.match(text, UNIT_AWAITED)
      assert.match(text, POD_AWAITED)
    }
    // The unready replicas themselves are free to move.
    await fleet.run('drain m3 --parallel 1')
    await fleet.setCordoned('m3', false)
    return { completion: fleet.run('drain m2') }
  },
}

/** Reboots m1 and m2 under an UpdatePolicy. With a version, they install that example release. */
async function rebootBoth(fleet: Fleet, version?: string): Promise<void> {
  const { admin } = fleet.lab.product
  const readBoots = (): Promise<unknown[]> =>
    Promise.all(SOURCES.map(async (name) => (await admin.get(Machine, name)).status?.bootID))
  const before = await readBoots()
  const release = version && (await fleet.publishRelease(version))
  const spec = { machineSelector: { matchLabels: { role: 'source' } }, soak: '1s', ...(release && { release }) }
  await admin.create(UpdatePolicy, { metadata: { name: 'os' }, spec: spec as never })
  if (!release) await fleet.run('reboot m1 m2')
  const isDone = async (): Promise<boolean> => {
    const haveRebooted = (await readBoots()).every((boot) => !before.includes(boot))
    return haveRebooted && !(await admin.get(UpdatePolicy, 'os')).status?.holders?.length
  }
  await until(isDone, { what: 'both machines have rebooted', ...SLOW })
}

function rebootInto(name: string, versions: readonly string[] = []): Operation {
  return {
    name,
    run: (fleet) => rebootBoth(fleet, versions[0]),
    runStalled: async (fleet) => {
      const completion = rebootBoth(fleet, versions[1])
      await untilBothAwaited(fleet, 'machines')
      return { completion }
    },
  }
}

const rebootInPlace: Operation = {
  name: 'reboot under a Global unit and a DaemonSet',
  servers: buildServers({ onEachMachineWithRole: 'source' }),
  run: (fleet) => rebootBoth(fleet),
  runStalled: async (fleet) => {
    const completion = rebootBoth(fleet)
    await fleet.untilReported('machines', /not healthy yet.*unit units.*pod default\/pods-/)
    return { completion }
  },
}

/** Loads m1 and m2 with units that cannot move, so that m3 is the better place for a replica. */
async function overloadSources(fleet: Fleet): Promise<void> {
  for (const machineName of SOURCES) {
    const spec = { machineName, failover: 'none', resources: { requests: { cpu: '500m' } } } as const
    await fleet.lab.apply({ [`load-${machineName}.service`]: { spec } })
  }
}

const rebalance: Operation = {
  name: 'rebalance',
  run: async (fleet) => {
    await overloadSources(fleet)
    await fleet.run('rebalance')
  },
  runStalled: async (fleet) => {
    await overloadSources(fleet)
    // Each run gives up after one move. Then neither Service has a replica to spare.
    for (const _ of SERVICES) assert.match(await fleet.run('rebalance --timeout 8s', 1), 'has no ready replacement')
    await fleet.run('rebalance --timeout 8s')
    return undefined
  },
}

async function moveBothVolumes(fleet: Fleet, firstTimeout = '5m', firstExitCode = 0): Promise<void> {
  const first = await fleet.findVolumes('m1')
  const second = await fleet.findVolumes('m2')
  await Promise.all(
    first.map((volume) => fleet.run(`volume move ${volume} --to m3 --timeout ${firstTimeout}`, firstExitCode)),
  )
  await Promise.all(second.map((volume) => fleet.run(`volume move ${volume} --to m1`)))
}

const volumeMove: Operation = {
  name: 'volume move',
  servers: buildServers({ isStateful: true }),
  run: moveBothVolumes,
  runStalled: async (fleet) => {
    const completion = moveBothVolumes(fleet, '3s', 1)
    await untilBothAwaited(fleet, 'volumetransfers')
    return { completion }
  },
}

export const OPERATIONS: readonly Operation[] = [
  rollout,
  restart,
  applyWith('--wait'),
  applyWith('--atomic'),
  eviction,
  drain,
  rebalance,
  volumeMove,
  rebootInto('reboot'),
  rebootInPlace,
  rebootInto('OS update', ['1.1', '1.2']),
]
