/** Lists the workloads that the machine is expected to run, and whether each is healthy. */
import type { Pod } from '../../crds/kubernetes/index.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { isTemplate } from '../../crds/unit/unit-name.ts'
import { isActive, type ObservedUnit } from '../../lib/domain/agent-api/observed-unit.ts'
import type { Workload } from '../../lib/domain/update/health-gates.ts'
import { isUnitAvailable } from '../../lib/domain/workloads/unit-state.ts'
import { httpRequest } from '../../lib/http/request.ts'
import { openObjectCache } from '../object-cache.ts'
import { DOCKER_SOCKET } from '../pods/engine.ts'
import { attemptOf, isRunning, type ObservedPod } from '../pods/observed-pod.ts'
import { unitNameOf } from '../units/bound-units.ts'
import type { UnitDriver } from '../units/driver.ts'

interface Options {
  readonly dataDir: string
  readonly driver: Pick<UnitDriver, 'observe'>
  /** The pods as of the last Docker query. */
  readonly pods: () => readonly ObservedPod[]
  /** This machine's pods and units on the API server, whose status has the results of the readiness probes. */
  readonly reportedPods: () => Promise<readonly Readonly<Pod>[]>
  readonly reportedUnits: () => Promise<readonly Readonly<Unit>[]>
  readonly dockerSocket?: string | undefined
}

const DOCKER_TIMEOUT_MS = 8_000

export async function findWorkloads(options: Options): Promise<readonly Workload[]> {
  const { dataDir, driver, pods, reportedPods, reportedUnits, dockerSocket = DOCKER_SOCKET } = options
  const units = await openObjectCache<Unit>(dataDir, 'Unit').load()
  const names = [...units.values()].map(unitNameOf).filter((name) => !isTemplate(name))
  const seen = names.length === 0 ? undefined : await driver.observe(names)
  const hasProbes = [...units.values()].some(({ spec }) => spec.readinessProbe)
  const unitsByName = new Map((hasProbes ? await reportedUnits() : []).map((unit) => [unitNameOf(unit), unit]))
  // A pod that runs to completion is not expected to run again.
  const copies = [...(await openObjectCache<Pod>(dataDir, 'Pod').load())].filter(
    ([, { spec }]) => (spec.restartPolicy ?? 'Always') === 'Always',
  )
  const reported = new Map((copies.length === 0 ? [] : await reportedPods()).map((pod) => [podName(pod), pod]))
  const observed = new Map(pods().map((pod) => [pod.uid, pod]))
  return [
    { name: 'Docker', isRunning: await isDockerResponding(dockerSocket) },
    ...names.map((name) => ({ name: `unit ${name}`, isRunning: isUnitUp(seen?.get(name), unitsByName.get(name)) })),
    ...copies.map(([uid, pod]) => evaluatePod(pod, observed.get(uid), reported.get(podName(pod)))),
  ]
}

/** As for a pod, a reported readiness counts only for the process that runs now. */
function isUnitUp(observed: ObservedUnit | undefined, reported: Readonly<Unit> | undefined): boolean {
  if (observed === undefined || !isActive(observed)) return false
  if (reported?.spec.readinessProbe === undefined) return true
  return isUnitAvailable(reported) && (reported.status?.systemd?.mainPID ?? 0) === observed.mainPID
}

function podName({ metadata }: Readonly<Pod>): string {
  return `pod ${metadata.namespace}/${metadata.name}`
}

/** A reported readiness counts only for the container that runs now, because the status may predate the reboot. */
function evaluatePod(pod: Readonly<Pod>, observed: ObservedPod | undefined, reported?: Readonly<Pod>): Workload {
  const isReady = (name: string): boolean => {
    const [container] = observed?.containers.get(name) ?? []
    if (!isRunning(container)) return false
    // A static pod may have no mirror.
    if (reported === undefined) return true
    const status = reported.status?.containerStatuses?.find((each) => each.name === name)
    return status?.ready === true && status.containerID === `docker://${container?.id}`
  }
  const newest = [...(observed?.containers.values() ?? [])].flatMap(([container]) => container ?? [])
  return {
    name: podName(pod),
    isRunning: pod.spec.containers.every(({ name }) => isReady(name)),
    restarts: newest.reduce((sum, container) => sum + attemptOf(container), 0),
  }
}

/** The agent does not contact Docker on a machine without pods, so a broken Docker would otherwise go unnoticed. */
function isDockerResponding(socketPath: string): Promise<boolean> {
  const options = { timeoutMs: DOCKER_TIMEOUT_MS, connection: { socketPath, agent: false } }
  return httpRequest('http://localhost/_ping', options, ({ status }) => status === 200).catch(() => false)
}
