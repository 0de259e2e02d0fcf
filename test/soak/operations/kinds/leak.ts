/** A workload without limits leaks memory on the host of a database. */
import { writeFileSync } from 'node:fs'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { type FleetReport, formatRef, type Problem } from '../../../../lib/domain/diagnosis/report.ts'
import { SMALL_HOST } from '../../../faults/power/fleet.ts'
import { describePod, describeServices } from '../../../faults/small-hosts/bystanders.ts'
import { LoadMonitor } from '../../../faults/small-hosts/monitor.ts'
import {
  LOAD_PATH,
  LOAD_PROGRAM,
  type Load,
  listRows,
  manifestsOf,
  referenceTo,
  type WorkloadKind,
} from '../../../faults/small-hosts/rows.ts'
import { toManifest } from '../../../support/availability/workloads.ts'
import { limitMachineMemory } from '../../../support/lab/limits.ts'
import { DEPLOYED, PROJECT, STORES, type StoreName } from '../applications.ts'
import type { CommandResult } from '../evidence.ts'
import { type Operator, patienceMs } from '../operator.ts'
import { locate } from './data.ts'

const IMAGE_WITH_PERL = 'patroni:17'
const DAEMONS = 'flotilla-{server,controllers,agent,names}.service {docker,containerd,systemd-journald}.service'

/** Returns lines that change if anything on the host restarts, except what the step's other operation may deploy. */
async function describeBystanders(operator: Operator, host: string): Promise<string[]> {
  const { fleet } = operator.run
  const { isDisturbed } = operator.step
  const { items } = await operator.query<{ items: Pod[] }>('flotilla get pods -A')
  const mayBeDeployed = ({ metadata }: Pod): boolean =>
    isDisturbed && metadata.namespace === PROJECT && metadata.name.startsWith('web-')
  const pods = items.filter((pod) => pod.spec.nodeName === host && !mayBeDeployed(pod))
  const applications = isDisturbed ? STORES : [...STORES, ...DEPLOYED]
  return [
    ...pods.map(describePod),
    ...applications.flatMap((name) => fleet.processesOf(name, host).map((pid) => `process ${pid} of ${name}`)),
    ...(await describeServices(fleet.power, host, DAEMONS)),
  ]
}

/** Waits until the machine has stopped the leak and reported it. Returns the problem, whose message has the remedy. */
async function expectStopped(operator: Operator, command: CommandResult, load: Load, monitor: LoadMonitor) {
  const { evidence } = operator.run
  const readRun = (): string => {
    const [run] = monitor.runs
    if (run?.finishedMs !== undefined) return `unrestrained at ${run.used} MiB`
    return run?.stoppedMs === undefined ? 'running' : 'stopped'
  }
  await operator.expect(command, 'the leak', 'stopped', readRun, patienceMs())

  let problem: Problem | undefined
  const readStatus = async (): Promise<string> => {
    const { problems } = await operator.query<FleetReport>('flotilla status --all')
    const exhausted = problems.filter(({ cause }) => cause.reason === 'MemoryExhausted')
    problem = exhausted[0]
    return exhausted.map(({ object }) => formatRef(object)).join(', ') || 'none'
  }
  const reference = load.kind === 'pod' ? `deployment/default/${load.name}` : referenceTo(load)
  await operator.expect(command, 'the workloads that status blames', reference, readStatus, patienceMs())

  const readMessages = (): string => {
    const messages = evidence.notifications.filter(({ type, object }) => type === 'problem' && object === reference)
    return messages.some(({ text }) => text.includes('memory')) ? 'sent' : 'not sent'
  }
  await operator.expect(command, 'the notification of the leak', 'sent', readMessages, patienceMs())
  return problem
}

/** The host keeps its memory limit until its next boot. Without one, the leak would end at the bound of load.pl. */
export async function leak(operator: Operator, store: StoreName, kind: WorkloadKind): Promise<void> {
  const { fleet, report } = operator.run
  const { random, number } = operator.step
  const host = await locate(operator, store)
  const row = random.pick(listRows().filter((one) => one.kind === kind && one.resource.name === 'memory'))
  // A machine remembers the name of an offender for an hour.
  const load: Load = { ...row, name: `worker-${number}`, host }
  report(`  ${referenceTo(load)} leaks ${load.rate} MiB/s on ${host}`)
  await limitMachineMemory(fleet.hosts.dataDir, host, SMALL_HOST.memoryBytes)
  writeFileSync(fleet.pathOn(host, LOAD_PATH), LOAD_PROGRAM)
  const before = await describeBystanders(operator, host)

  using monitor = new LoadMonitor()
  const address = await monitor.listen(fleet.hosts.gateway(host))
  const file = fleet.write('leak.json', toManifest(manifestsOf(load, address, IMAGE_WITH_PERL)))
  try {
    const command = await operator.achieve(`flotilla apply -f ${file} --wait --min-ready 0s`)
    monitor.release()
    const problem = await expectStopped(operator, command, load, monitor)
    const after = await describeBystanders(operator, host)
    const findChanged = (): string => before.filter((line) => !after.includes(line)).join('; ') || 'none'
    await operator.expect(command, 'the bystanders that were restarted', 'none', findChanged, 0)

    monitor.withdraw()
    const [remedy] = operator.repairsIn(problem?.cause.message ?? '')
    if (remedy === undefined) throw new Error(`status has no remedy for ${referenceTo(load)}`)
    await operator.achieve(remedy, { remedyFor: 'flotilla status' })
  } finally {
    monitor.withdraw()
    await operator.achieve(`flotilla delete ${referenceTo(load)} --ignore-not-found`)
  }
}
