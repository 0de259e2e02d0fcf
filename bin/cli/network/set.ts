/** `flotilla network set`: writes the backend to the root Subnet, and follows the machines' reports. */

import { FORCE_WIREGUARD } from '../../../crds/keys/network.ts'
import { parseTimeoutMs } from '../../../crds/kind/duration.ts'
import { publishedServiceRange } from '../../../crds/subnet/service-range.ts'
import type { Subnet } from '../../../crds/subnet/subnet.ts'
import { SERVICES, SUBNETS } from '../../../lib/client/resources.ts'
import {
  type Backend,
  describeBackend,
  formatBackend,
  formatCancelCommand,
  hasTunnel,
  readPendingSwitch,
  requestedBackend,
} from '../../../lib/domain/network/backend.ts'
import { choosePodRange, ROOT_NAME } from '../../../lib/domain/network/root-subnet.ts'
import type { Network } from '../../../lib/domain/network/subnet-network.ts'
import { describeWait, type Fleet, findBlockers, hasProblem } from '../../../lib/domain/network/wireguard-switch.ts'
import { follow } from '../../../lib/domain/operations/client/follow.ts'
import { createObject, patchObject, readObject } from '../../../lib/domain/operations/client/objects.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import type { Session } from '../client/session.ts'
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

/** Each check lists all Subnets and Machines. */
const CHECK_INTERVAL_MS = 1_000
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
  let lastWarning: string | undefined
  const root = await writeBackend(session, fleet, backend, options, (text) => {
    lastWarning = text
    out.warn(text)
  })

  if (options.dryRun) {
    const pending = readPendingSwitch(root)
    if (pending && findBlockers(root, pending, fleet).some(hasProblem)) return 1
    await out.line(`Would request ${describeBackend(backend)}; nothing was changed.`)
  } else if (options.wait) {
    const settleMs = changesWireguardPort(fleet.network?.backend, backend) ? PORT_CHANGE_SETTLE_MS : 0
    await followSwitch(session, backend, { timeoutMs, settleMs, lastWarning })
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
  onWarning: (text: string) => void,
): Promise<Subnet> {
  const options = { isDryRun: dryRun, onWarning, signal }
  if (network) {
    if (cidr !== undefined && cidr !== network.root.spec.cidr)
      throw new Error(`the pod network already has the range ${network.root.spec.cidr}; omit --cidr`)
    // In a merge patch, null removes the previous value.
    const annotations = { [FORCE_WIREGUARD]: force ? 'true' : null }
    const body = { metadata: { annotations }, spec: { backend: { port: null, ...backend } } }
    return await patchObject(api, SUBNETS, network.root.metadata.name, { ...options, body })
  }
  const service = await readObject(api, SERVICES, 'kubernetes', { namespace: 'default', signal })
  const metadata = { name: ROOT_NAME, ...(force && { annotations: { [FORCE_WIREGUARD]: 'true' } }) }
  const spec = { cidr: cidr ?? choosePodRange(machines, publishedServiceRange(service)?.range), backend }
  return await createObject(api, SUBNETS, { metadata, spec }, options)
}

function changesWireguardPort(from: Backend | undefined, to: Backend): boolean {
  return from?.type === 'wireguard' && to.type === 'wireguard' && formatBackend(from) !== formatBackend(to)
}

interface SwitchOptions {
  readonly timeoutMs: number
  /** How long the machines must report no problem. */
  readonly settleMs: number
  /** The server's warning about the write, which the progress does not repeat. */
  readonly lastWarning: string | undefined
}

async function followSwitch(
  session: Session,
  backend: Backend,
  { timeoutMs, settleMs, lastWarning }: SwitchOptions,
): Promise<void> {
  let lastProblemMs = 0
  await follow(session, {
    subject: 'the switch',
    read: async () => {
      const { network, ...fleet } = await readFleetNetwork(session)
      if (network === undefined || formatBackend(requestedBackend(network.root)) !== formatBackend(backend))
        throw new Error('another client has changed the pod network; run "flotilla network status"')
      return { network, progress: describeProgress(network, fleet) }
    },
    check: ({ network, progress }, { elapsedMs }) => {
      if (progress !== undefined && elapsedMs >= timeoutMs) throw new Error(describeTimeout(network))
      if (progress !== undefined) lastProblemMs = elapsedMs
      const hasSettled = progress === undefined && elapsedMs - lastProblemMs >= settleMs
      return hasSettled ? true : undefined
    },
    describe: ({ progress }) => (progress === lastWarning ? undefined : progress),
    // A switch that finishes just in time must still be able to settle.
    timeoutMs: timeoutMs + settleMs,
    minIntervalMs: CHECK_INTERVAL_MS,
    onTimeout: ({ network }) => {
      throw new Error(describeTimeout(network))
    },
    continuation: { follow: 'flotilla network status' },
  })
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
