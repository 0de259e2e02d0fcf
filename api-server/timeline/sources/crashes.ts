/** Failures that may be over before the diagnosis reports them: a crash, an OOM kill, an eviction or a failed Job. */
import { findUnitFailure } from '../../../controllers/failures/detect.ts'
import { conditionOf } from '../../../controllers/workloads/job/observed.ts'
import { Job, Machine, Pod, Unit } from '../../../crds/index.ts'
import { ONE_OFF_LABEL } from '../../../crds/keys/compose.ts'
import type { RelatedObjects } from '../../../crds/kind/kind.ts'
import { RESIZED } from '../../../crds/kubernetes/pod/resize.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { isInterruption } from '../../../lib/domain/workloads/exits.ts'
import { ownerChain } from '../../../lib/domain/workloads/owner-chain.ts'
import { controllerKind } from '../../../lib/domain/workloads/owner-references.ts'
import { type Detector, type Finding, findWorkload, toRef } from './detector.ts'
import { describeOffense, findOffense } from './offenses.ts'

type Failure = Pick<Finding, 'reason' | 'summary' | 'cause' | 'secretCause' | 'start'>

interface Exit {
  readonly container: string
  readonly exitCode: number
  readonly reason?: string | undefined
  readonly message?: string | undefined
  readonly startedAt?: string | null | undefined
  readonly finishedAt?: string | null | undefined
}

/** How long before the agent a shutdown may stop a container. */
const SHUTDOWN_MS = 30_000
/** Those of SIGKILL and SIGTERM. */
const SIGNAL_EXIT_CODES: readonly number[] = [137, 143]
export const OOM_KILLED = { reason: 'OOMKilled', summary: 'ran out of memory' } as const
export const JOB_FAILED = 'JobFailed'
export const CRASHED = { reason: 'Crashed', summary: 'crashed' } as const

export const podCrashes: Detector<Pod> = {
  kind: Pod,
  isRelevant: (_, { bytes }) => bytes.includes('"terminated"') || bytes.includes('"Evicted"'),
  detect: async (before, pod, related) => {
    if (pod.metadata.deletionTimestamp || pod.metadata.labels?.[ONE_OFF_LABEL] !== undefined) return []
    const failures = await findPodFailures(before, pod, related)
    return failures.map((failure) => {
      return { type: 'Problem', object: toRef(findWorkload(pod, related)), machine: pod.spec.nodeName, ...failure }
    })
  },
}

export const unitCrashes: Detector<Unit> = {
  kind: Unit,
  isRelevant: ({ bytes }) => bytes.includes('"activeState":"active"'),
  detect: async (before, unit, related) => {
    const failure = findUnitFailure(before, unit, Date.now())
    if (failure === undefined) return []
    const { name } = unit.metadata
    const { systemd, machineName: machine, conditions } = unit.status ?? {}
    const finding = { type: 'Problem', object: toRef(findWorkload(unit, related)), machine } as const
    if (systemd?.result === 'oom-kill') return [{ ...finding, ...OOM_KILLED, cause: failure.message }]
    const start = new Date(failure.atMs).toISOString()
    const time = findCondition(conditions, 'Active')?.lastTransitionTime
    const isSignaled = systemd?.result === 'signal' || SIGNAL_EXIT_CODES.includes(systemd?.exitStatus ?? 0)
    const offense = await findOffense({ workload: `/${Unit.kind}/${name}`, machine, time, isSignaled }, related)
    const outcome = offense ? describeOffense(name, offense) : { ...CRASHED, cause: failure.message }
    return [{ ...finding, ...outcome, start }]
  },
}

export const failedJobs: Detector<Job> = {
  kind: Job,
  isRelevant: (_, { bytes }) => bytes.includes('"Failed"'),
  detect: (before, job, related) => {
    const failed = conditionOf(job, 'Failed')
    if (!failed || conditionOf(before, 'Failed')) return []
    const workload = findWorkload(job, related)
    const summary = workload === job ? 'failed' : 'had a failed run'
    // The pods of a Job that exceeds its deadline are killed, so their exit codes are not the cause.
    const exit = failed.reason === 'DeadlineExceeded' ? undefined : findJobExit(job, related)
    const cause = exit?.cause ?? `job/${job.metadata.name}: ${failed.message ?? failed.reason}`
    return [
      { type: 'Problem', object: toRef(workload), reason: JOB_FAILED, summary, cause, secretCause: exit?.secretCause },
    ]
  },
}

async function findPodFailures(before: Readonly<Pod>, pod: Readonly<Pod>, related: RelatedObjects): Promise<Failure[]> {
  if (pod.status?.reason === 'Evicted') {
    const cause = `pod ${pod.metadata.name}: ${pod.status.message}`
    return before.status?.reason === 'Evicted' ? [] : [{ reason: 'Evicted', summary: 'had a pod evicted', cause }]
  }
  // A Job's retries are routine.
  const isJob = controllerKind(pod) === Job.kind
  const exits = listNewExits(before, pod).filter(
    (exit) => exit.reason === OOM_KILLED.reason || (!isJob && !wasStoppedByReboot(pod, exit, related)),
  )
  return Promise.all(exits.map((exit) => explainExit(pod, exit, related)))
}

async function explainExit(pod: Readonly<Pod>, exit: Exit, related: RelatedObjects): Promise<Failure> {
  const { metadata, spec } = pod
  const { container, exitCode, reason, finishedAt: time } = exit
  const failure = describeExit(pod, exit)
  if (reason === OOM_KILLED.reason) return failure
  const owner = ownerChain(pod).at(-1)
  const workload = `${metadata.namespace}/${owner?.kind}/${owner?.name}`
  const isSignaled = SIGNAL_EXIT_CODES.includes(exitCode)
  const offense = await findOffense({ workload, container, machine: spec.nodeName, time, isSignaled }, related)
  return offense ? { start: failure.start, ...describeOffense(`pod ${metadata.name}`, offense) } : failure
}

/** Just before a restart, the status shows the exit before the latest one again. */
function listNewExits(before: Readonly<Pod>, pod: Readonly<Pod>): Exit[] {
  const identify = ({ container, finishedAt }: Exit): string => `${container} ${finishedAt}`
  const known = new Set(listFailedExits(before).map(identify))
  const exits = new Map(listFailedExits(pod).map((exit) => [identify(exit), exit]))
  return [...exits.values()].filter(({ container }, index, all) =>
    all.slice(index).every((later) => later.container !== container || !known.has(identify(later))),
  )
}

function wasStoppedByReboot({ spec }: Readonly<Pod>, exit: Exit, related: RelatedObjects): boolean {
  const machine = related.find(Machine, spec.nodeName ?? '') as Machine | undefined
  const { bootTime = '', downTime = bootTime } = machine?.status?.lastReboot ?? {}
  const isOfEarlierBoot = Date.parse(exit.startedAt ?? '') < Date.parse(bootTime)
  return isOfEarlierBoot && Date.parse(exit.finishedAt ?? '') >= Date.parse(downTime) - SHUTDOWN_MS
}

/** Omits the exits that the machine or a resize caused. */
function listFailedExits({ status }: Readonly<Pod>): Exit[] {
  const containers = [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])]
  return containers
    .flatMap(({ name, state, lastState }) =>
      [lastState?.terminated, state?.terminated].flatMap((exit) => (exit ? [{ ...exit, container: name }] : [])),
    )
    .filter(({ exitCode, reason }) => exitCode !== 0 && reason !== RESIZED && !isInterruption(reason))
}

function describeExit(pod: Readonly<Pod>, exit: Exit): Failure {
  const { metadata, spec } = pod
  const { container, exitCode, reason, finishedAt } = exit
  const subject = `container ${container} of pod ${metadata.name}`
  const start = finishedAt ?? undefined
  if (reason !== OOM_KILLED.reason) {
    const cause = `${subject} exited with code ${exitCode}`
    const message = readTerminationMessage(pod, exit)
    // A container may write anything there, and the entry has more readers than the pod.
    return { ...CRASHED, start, cause, ...(message && { secretCause: `${cause}: ${message}` }) }
  }
  const limit = spec.containers.find(({ name }) => name === container)?.resources?.limits?.memory
  return { ...OOM_KILLED, start, cause: `${subject} was OOMKilled${limit ? `; its memory limit is ${limit}` : ''}` }
}

/** The first line. Undefined if it may be the container's output, which the timeline does not store. */
function readTerminationMessage({ spec }: Readonly<Pod>, { container, message = '' }: Exit): string | undefined {
  const containers = [...(spec.initContainers ?? []), ...spec.containers]
  const policy = containers.find(({ name }) => name === container)?.terminationMessagePolicy
  if (policy === 'FallbackToLogsOnError') return undefined
  const [firstLine = ''] = message.trim().split('\n')
  return firstLine.replace(/\p{Cc}/gu, ' ').trim()
}

function findJobExit({ metadata }: Readonly<Job>, related: RelatedObjects): Failure | undefined {
  const pods = related.list(
    Pod,
    ({ labels }) => labels?.['batch.kubernetes.io/controller-uid'] === metadata.uid,
  ) as Pod[]
  return pods.flatMap((pod) => listFailedExits(pod).map((exit) => describeExit(pod, exit))).at(-1)
}
