/** Has machines resolve and pull images. They have the namespace's pull secrets, and a route to the registry. */
import { setMaxListeners } from 'node:events'
import { isGeneratedBuild } from '../../../crds/image/reference.ts'
import { IMAGE_PULLS } from '../../../crds/machine/agent-features.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import type { PullRequest, PullResult } from '../../../lib/domain/agent-api/image-pulls.ts'
import { MAX_REGISTRY_REFUSALS, requestPull } from '../../../lib/domain/images/request-pull.ts'
import { UnreachableError } from '../../../lib/domain/operations/client/failure.ts'
import { readFleetInfo } from '../../../lib/domain/operations/client/fleet-info.ts'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import type { ProjectState } from '../../../lib/domain/operations/compose/state.ts'
import type { Client } from '../../../lib/domain/operations/workloads/members.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Reporter } from '../report.ts'

export interface PullContext {
  readonly session: Client
  readonly state: ProjectState
  readonly report: Reporter
}

export interface MachinePull {
  /** Named in messages. */
  readonly service: string
  readonly request: PullRequest
  /** In order of preference. */
  readonly machines: readonly string[]
  /** How many of them should succeed. Default: 1. */
  readonly count?: number
  /** Only resolves the name. */
  readonly isDryRun?: boolean
  readonly onProgress?: (machine: string, downloadedBytes: number) => void
}

export interface MachineResult extends PullResult {
  readonly machine: string
}

interface Outage {
  readonly machine: string
  readonly cause: unknown
}

const OLD_FLEET_WARNING =
  'a server or agent is too old to pin tags to digests, and to pull images before containers stop; run "flotilla upgrade"'

/**
 * Moves on to the next machine after each failure, and returns the successes. Rejects if refusals leave too few of
 * them, or if no machine responds. The result is empty if the fleet is too old, or the user may not pull.
 */
export async function pullOnMachines(context: PullContext, pull: MachinePull): Promise<MachineResult[]> {
  const { service, request, count = 1 } = pull
  const remaining = await selectCapable(context, pull.machines)
  const successes: MachineResult[] = []
  const refusals: MachineResult[] = []
  const outages: Outage[] = []
  while (successes.length < count && remaining.length > 0) {
    const sparesRegistry = refusals.length >= MAX_REGISTRY_REFUSALS
    if (sparesRegistry && request.policy === 'Always') break
    const attempt: MachinePull = sparesRegistry ? { ...pull, request: { ...request, policy: 'Never' } } : pull
    const machines = remaining.splice(0, count - successes.length)
    const results = await Promise.all(machines.map((machine) => tryMachine(context, machine, attempt)))
    for (const result of results) {
      if ('cause' in result) outages.push(result)
      else if (result.refusal !== undefined) refusals.push(result)
      else successes.push(result)
    }
  }
  // A container whose digest is unknown keeps running, so its machine must not block the other services.
  const isFatal = successes.length + refusals.length === 0 && request.runningId === undefined
  reportOutages(context, pull, outages, isFatal)
  const [first] = refusals
  if (first === undefined) return successes
  const problem = `service ${service}: ${first.machine} cannot pull ${request.image}: ${printable(first.refusal ?? '')}`
  if (successes.length < count) throw new ProjectError(`${problem}; ${describeRemedy(context, request)}`)
  context.report.warn(`${problem}; the service cannot move there`)
  return successes
}

function reportOutages({ report }: PullContext, pull: MachinePull, outages: readonly Outage[], isFatal: boolean): void {
  for (const { machine, cause } of outages) {
    // The server responds only once it has reached the agent, so a timeout says little about the server.
    const reason = cause instanceof UnreachableError ? 'it did not respond' : printable(errorMessage(cause))
    // A custom role that could deploy with release 0.4.0 may lack the permission.
    const isForbidden = isApiError(cause, 403)
    if (isFatal && !isForbidden)
      throw new ProjectError(
        `service ${pull.service}: ${machine} is unavailable to pull ${pull.request.image}: ${reason}`,
      )
    report.warn(`images were not resolved or pulled in advance${isForbidden ? '' : ` on ${machine}`}: ${reason}`)
  }
}

/** The machines that accept pods, after the preferred ones. Each architecture comes early, since an image may have one. */
export async function listCandidates({ session }: PullContext, preferred: readonly string[]): Promise<string[]> {
  const { machines = [] } = await readFleetInfo(session)
  const available = machines.filter(({ acceptsPods }) => acceptsPods)
  const firstOfEach = available.filter(
    (one) => one === available.find((each) => each.architecture === one.architecture),
  )
  return [...new Set([...preferred, ...[...firstOfEach, ...available].map(({ name }) => name)])]
}

async function selectCapable({ session, report }: PullContext, names: readonly string[]): Promise<string[]> {
  const { features, machines = [] } = await readFleetInfo(session)
  const isServerOld = !features.includes('ImagePulls')
  const reported = names.flatMap((name) => machines.find((each) => each.name === name && each.agentFeatures) ?? [])
  const capable = reported.filter(({ agentFeatures }) => !isServerOld && agentFeatures?.includes(IMAGE_PULLS))
  if (isServerOld || capable.length < reported.length) report.warn(OLD_FLEET_WARNING)
  return capable.map(({ name }) => name)
}

/** An interruption closes the session, which cancels the pull. */
async function tryMachine(
  { session: { api, signal }, state }: PullContext,
  machine: string,
  pull: MachinePull,
): Promise<MachineResult | Outage> {
  // Many sessions run at once, and each listens to the signal.
  setMaxListeners(0, signal)
  try {
    const result = await requestPull(api, { ...pull, namespace: state.namespace, machine }, signal)
    return { ...result, machine }
  } catch (error) {
    signal.throwIfAborted()
    return isApiError(error, 400) ? { machine, refusal: errorMessage(error) } : { machine, cause: error }
  }
}

function describeRemedy({ state }: PullContext, { image, policy }: PullRequest): string {
  if (policy === 'Never') return 'allow the pull, or use "flotilla image load"'
  if (isGeneratedBuild(image)) return 'no container was stopped'
  const check = `check "image", "platform" and the pull secret of the namespace ${state.namespace}`
  return image.includes('@') ? `${check}, or resolve the tag again with "--pull always"` : check
}
