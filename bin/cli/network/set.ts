/** `flotilla network set`: writes the backend to the root Subnet, and follows the machines' reports. */
import { setTimeout as delay } from 'node:timers/promises'
import { parseTimeoutMs } from '../../../crds/kind/duration.ts'
import { Service } from '../../../crds/kubernetes/index.ts'
import { publishedServiceRange } from '../../../crds/subnet/service-range.ts'
import { Subnet } from '../../../crds/subnet/subnet.ts'
import { collectionPath, objectPath, SUBNETS } from '../../../lib/client/resources.ts'
import type { ApiResponse } from '../../../lib/client/transport.ts'
import { typedClient } from '../../../lib/client/typed-client.ts'
import {
  type Backend,
  describeBackend,
  FORCE_ANNOTATION,
  formatBackend,
  formatCancelCommand,
  hasTunnel,
  readPendingSwitch,
  requestedBackend,
} from '../../../lib/domain/network/backend.ts'
import { choosePodRange, ROOT_NAME } from '../../../lib/domain/network/root-subnet.ts'
import type { Network } from '../../../lib/domain/network/subnet-network.ts'
import { describeWait, type Fleet, findBlockers, hasProblem } from '../../../lib/domain/network/wireguard-switch.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import { noteIfInterrupted } from '../client/continuation.ts'
import { retryTransient } from '../client/retry.ts'
import type { Session } from '../client/session.ts'
import { printable } from '../terminal/output.ts'
import { readProgress } from './progress.ts'
import { type FleetNetwork, readFleetNetwork } from './status.ts'

export interface SetOptions {
  readonly port?: number
  readonly cidr?: string
  readonly dryRun?: boolean
  readonly force?: boolean
  /** False with `--no-wait`. */
  readonly wait: boolean
  readonly timeout: string
}

const POLL_MS = 1_000
/** After a change of WireGuard's port, a machine takes this long to notice that its sessions have failed. */
const PORT_CHANGE_SETTLE_MS = 12_000
const MAX_NAMED = 3

/** Resolves with the exit code: 1 if a dry run finds a machine that blocks the switch. */
export async function setBackend(session: Session, type: Backend['type'], options: SetOptions): Promise<number> {
  const { out } = session
  if (options.port !== undefined && !hasTunnel({ type })) throw new Error(`${type} has no tunnel; omit --port`)
  if (options.force && type !== 'wireguard') throw new Error('--force only works with wireguard')
  const timeoutMs = parseTimeoutMs(options.timeout)
  const fleet = await readFleetNetwork(session)
  const backend = { ...findSettings(fleet.network, type), type, ...(options.port && { port: options.port }) }
  const { value, warnings } = await writeBackend(session, fleet, backend, options)

  if (options.dryRun) {
    const root = value as Subnet
    const pending = readPendingSwitch(root)
    if (pending && findBlockers(root, pending, fleet).some(hasProblem)) return 1
    await out.line(`Would request ${describeBackend(backend)}; nothing was changed.`)
  } else if (options.wait) {
    const settleMs = changesWireguardPort(fleet.network?.backend, backend) ? PORT_CHANGE_SETTLE_MS : 0
    const onError = noteIfInterrupted(session, { subject: 'the switch', follow: 'flotilla network status' })
    await followSwitch(session, backend, { timeoutMs, settleMs, lastWarning: warnings.at(-1) }).catch(onError)
    await out.line(`Every machine uses ${describeBackend(backend)}.`)
  } else {
    await out.line(`Requested ${type}; "flotilla network status" shows the progress.`)
  }
  return 0
}

/** A backend that is requested or in use keeps its settings. Another does not inherit the port. */
function findSettings(network: Network | undefined, type: Backend['type']): Backend | undefined {
  return network && [requestedBackend(network.root), network.backend].find((each) => each.type === type)
}

async function writeBackend(
  { api, signal }: Session,
  { network, machines }: FleetNetwork,
  backend: Backend,
  { cidr, dryRun, force }: SetOptions,
): Promise<ApiResponse> {
  const call = { query: dryRun ? { dryRun: 'All' } : {}, signal }
  if (network) {
    if (cidr !== undefined && cidr !== network.root.spec.cidr)
      throw new Error(`the pod network already has the range ${network.root.spec.cidr}; omit --cidr`)
    // In a merge patch, null removes the previous value.
    const annotations = { [FORCE_ANNOTATION]: force ? 'true' : null }
    const body = { metadata: { annotations }, spec: { backend: { port: null, ...backend } } }
    const path = objectPath(SUBNETS, network.root.metadata.name)
    return await api.request('PATCH', path, { ...call, contentType: 'application/merge-patch+json', body })
  }
  const service = await typedClient(api).get(Service, 'kubernetes', { namespace: 'default', signal })
  const metadata = { name: ROOT_NAME, ...(force && { annotations: { [FORCE_ANNOTATION]: 'true' } }) }
  const spec = { cidr: cidr ?? choosePodRange(machines, publishedServiceRange(service)?.range), backend }
  const body = { apiVersion: Subnet.apiVersion, kind: Subnet.kind, metadata, spec }
  return await api.request('POST', collectionPath(SUBNETS), { ...call, body })
}

function changesWireguardPort(from: Backend | undefined, to: Backend): boolean {
  return from?.type === 'wireguard' && to.type === 'wireguard' && formatBackend(from) !== formatBackend(to)
}

interface FollowOptions {
  readonly timeoutMs: number
  /** How long the machines must report no problem. */
  readonly settleMs: number
  readonly lastWarning: string | undefined
}

async function followSwitch(
  session: Session,
  backend: Backend,
  { timeoutMs, settleMs, lastWarning }: FollowOptions,
): Promise<void> {
  const { out, signal } = session
  const untilMs = performance.now() + timeoutMs
  let printed = lastWarning
  let lastWaitMs = performance.now()
  for (;;) {
    await delay(POLL_MS, undefined, { signal })
    const { network, ...fleet } = await retryTransient(signal, () => readFleetNetwork(session), { untilMs })
    if (network === undefined || formatBackend(requestedBackend(network.root)) !== formatBackend(backend))
      throw new Error('another client has changed the pod network; run "flotilla network status"')
    const wait = describeProgress(network, fleet)
    if (wait === undefined && performance.now() - lastWaitMs >= settleMs) return
    if (wait === undefined) continue
    lastWaitMs = performance.now()
    if (wait !== printed) out.note(printable(wait))
    printed = wait
    if (performance.now() >= untilMs) throw new Error(describeTimeout(network))
  }
}

/** Undefined once the switch is complete. */
function describeProgress(network: Network, fleet: Fleet): string | undefined {
  const pending = readPendingSwitch(network.root)
  if (pending) return describeWait(findBlockers(network.root, pending, fleet))
  const problems = readProgress(network, fleet).flatMap(({ name, problem }) => (problem ? `${name}: ${problem}` : []))
  return problems.length > 0 ? `waiting for ${abbreviateList(problems, MAX_NAMED, '; ')}` : undefined
}

function describeTimeout({ root, backend }: Network): string {
  if (readPendingSwitch(root) === undefined)
    return `timed out: the backend is now ${backend.type}, but not every machine is ready; run "flotilla network status"`
  return `timed out: the pod network still uses ${describeBackend(backend)}, and switches once every machine can; to cancel that, run "${formatCancelCommand(backend)}"`
}
