/** `flotilla network status`. */
import { MACHINES, SUBNETS } from '../../../lib/client/resources.ts'
import { describeBackend, formatCancelCommand, readPendingSwitch } from '../../../lib/domain/network/backend.ts'
import { type Network, readSubnets } from '../../../lib/domain/network/subnet-network.ts'
import { describeWait, type Fleet, findBlockers } from '../../../lib/domain/network/wireguard-switch.ts'
import { listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'
import type { OutputOptions } from '../terminal/options.ts'
import { tablePrinter } from '../terminal/table.ts'
import { readProgress } from './progress.ts'

const COLUMNS = [{ name: 'Machine' }, { name: 'Range' }, { name: 'State' }]

export interface FleetNetwork extends Fleet {
  /** Undefined if the fleet has no root Subnet. */
  readonly network: Network | undefined
}

/** Rejects if the root Subnet is invalid. */
export async function readFleetNetwork({ api, signal }: Session): Promise<FleetNetwork> {
  const { items: subnets } = await listObjects(api, SUBNETS, { signal })
  const { items: machines } = await listObjects(api, MACHINES, { signal })
  const { root, network, faults } = readSubnets(subnets)
  if (root && !network)
    throw new Error(`Subnet ${root.metadata.name} is invalid: ${faults.get(root.metadata.name)?.message}`)
  return { subnets, machines, network }
}

function describeNetwork(network: Network | undefined, fleet: Fleet) {
  if (network === undefined) return { cidr: null, backend: null, pending: null, machines: [] }
  const pending = readPendingSwitch(network.root)
  return {
    cidr: network.root.spec.cidr,
    backend: network.backend,
    pending: pending ? describeWait(findBlockers(network.root, pending, fleet)) : null,
    machines: readProgress(network, fleet).map(({ name, range, problem }) => ({
      name,
      cidr: range ?? null,
      ready: problem === undefined,
      problem: problem ?? null,
    })),
  }
}

export async function showNetwork(session: Session, { output }: OutputOptions): Promise<void> {
  const { out } = session
  const { network, ...fleet } = await readFleetNetwork(session)
  if (output === 'json') return await out.json(describeNetwork(network, fleet))
  if (network === undefined) {
    await out.line('The fleet has no pod network yet. The first Pod or Service creates it.')
    return await out.line('To create an encrypted one now, run "flotilla network set wireguard".')
  }
  await out.line(`Range:    ${network.root.spec.cidr}`)
  await out.line(`Backend:  ${describeBackend(network.backend)}`)
  const pending = readPendingSwitch(network.root)
  if (pending) {
    await out.line(printable(`Pending:  ${describeWait(findBlockers(network.root, pending, fleet))}`))
    await out.line(`          to cancel it, run "${formatCancelCommand(pending.from)}"`)
  }
  const rows = readProgress(network, fleet).map(({ name, range, problem = 'ready' }) => ({
    cells: [name, range, problem],
  }))
  await out.line(`\n${tablePrinter(COLUMNS).print(rows).trimEnd()}`)
}
