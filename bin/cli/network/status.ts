/** `flotilla network status`. */
import { Machine } from '../../../crds/machine/machine.ts'
import { describeBackend, formatCancelCommand, readPendingSwitch } from '../../../crds/subnet/backend.ts'
import { Subnet } from '../../../crds/subnet/subnet.ts'
import { type Network, readSubnets } from '../../../crds/subnet/subnet-network.ts'
import { typedClient } from '../../../lib/client/typed-client.ts'
import { describeWait, type Fleet, findBlockers } from '../../../lib/network/wireguard-switch.ts'
import type { Session } from '../client/session.ts'
import { printable } from '../terminal/output.ts'
import { tablePrinter } from '../terminal/table.ts'
import { readProgress } from './progress.ts'

const COLUMNS = [{ name: 'Machine' }, { name: 'Range' }, { name: 'State' }]

export interface FleetNetwork extends Fleet {
  /** Undefined if the fleet has no root Subnet. */
  readonly network: Network | undefined
}

/** Rejects if the root Subnet is invalid. */
export async function readFleetNetwork({ api, signal }: Session): Promise<FleetNetwork> {
  const client = typedClient(api)
  const { items: subnets } = await client.list(Subnet, { signal })
  const { items: machines } = await client.list(Machine, { signal })
  const { root, network, faults } = readSubnets(subnets)
  if (root && !network)
    throw new Error(`Subnet ${root.metadata.name} is invalid: ${faults.get(root.metadata.name)?.message}`)
  return { subnets, machines, network }
}

export async function showNetwork(session: Session): Promise<void> {
  const { out } = session
  const { network, ...fleet } = await readFleetNetwork(session)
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
