/**
 * A lab fleet whose machines are behind separate NAT routers or have only IPv6. The test's own network namespace is
 * the server's host, so the file must call `prepareNatFleet` first. A reboot returns a machine to the flat network.
 */
import { type LabNames, labNames, machineNetns, machinePort } from '../../../bin/lab/names.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { kubectls } from '../clients/kubectl.ts'
import { until } from '../until.ts'
import { FAULT_REQUIREMENTS, type LabFaults, labFaults } from './lab-faults.ts'
import { type LabFleet, startLabFleet } from './lab-fleet.ts'
import { configureRouter, JOIN_PRIVATE_NETWORK, type NatRouter, PRIVATE_ADDRESS } from './nat-router.ts'
import { moveToOwnNetwork } from './own-namespaces.ts'

export const NAT_FLEET_REQUIREMENTS = [...FAULT_REQUIREMENTS, 'conntrack'] as const

/** A `public` machine has IPv4 and IPv6, a `nat` machine only a private IPv4 address. */
export type Uplink = 'public' | 'nat' | 'ipv6'

export interface NatFleet extends LabFleet {
  readonly faults: LabFaults
  /** The addresses of each machine's own interface. */
  readonly addresses: Readonly<Record<string, { readonly ipv4?: string; readonly ipv6?: string }>>
  /** By the name of the machine behind each. */
  readonly routers: Readonly<Record<string, NatRouter>>
  /** The bridge that carries all traffic between sites, and the command prefix that enters its namespace. */
  readonly underlay: { readonly before: readonly string[]; readonly bridge: string }
}

const IPV6_PREFIX = '2001:db8::'
const API_PORT = 6443
const WAIT_OPTIONS = { timeoutMs: 60_000 }

const shell = (script: string) => runOrThrow('sh', ['-ec', script], WAIT_OPTIONS)

/** Downloads kubectl if necessary, and continues the test file in a network namespace without Internet access. */
export async function prepareNatFleet(): Promise<void> {
  await kubectls()
  moveToOwnNetwork()
}

/** `uplinks` has the keys m1, m2, … Resolves when every machine is Ready at its new address. */
export async function startNatFleet(
  uplinks: Readonly<Record<string, Uplink>>,
  flags: readonly string[] = [],
): Promise<NatFleet> {
  const lab = await startLabFleet(Object.keys(uplinks).length, ['--listen', `[::]:${API_PORT}`, ...flags])
  const faults = labFaults(lab.product)
  const names = await labNames(lab.product.dataDir)
  const routers: Record<string, NatRouter> = {}
  const addresses: Record<string, NatFleet['addresses'][string]> = {}
  const fleet: NatFleet = {
    ...lab,
    faults,
    addresses,
    routers,
    on: (machine, script) => faults.inside(machine, script, WAIT_OPTIONS),
    underlay: { before: ['ip', 'netns', 'exec', names.prefix], bridge: names.bridge },
    [Symbol.asyncDispose]: async () => {
      await faults.restore()
      await lab[Symbol.asyncDispose]()
    },
  }
  const move = async ([name, uplink]: [string, Uplink]): Promise<void> => {
    const read = async () => (await lab.product.admin.get(Machine, name)).status
    const ipv4 = (await read())?.agent?.address ?? ''
    const ipv6 = IPV6_PREFIX + ipv4.split('.')[3]
    addresses[name] = { public: { ipv4, ipv6 }, nat: { ipv4: PRIVATE_ADDRESS }, ipv6: { ipv6 } }[uplink]
    // The default level omits the opening and closing of tunnels.
    await fleet.on(name, 'systemctl stop flotilla-agent && echo FLOTILLA_LOG_LEVEL=info >>/etc/flotilla/agent.env')
    if (uplink === 'nat') routers[name] = await insertRouter(names, name, ipv4)
    else await shell(`ip -n ${machineNetns(names, name)} address add ${ipv6}/64 dev eth0 nodad`)
    if (uplink === 'ipv6') await fleet.on(name, DROP_IPV4)
    await fleet.on(name, 'systemctl start flotilla-agent')
    const isMoved = async () => {
      const { agent, conditions } = (await read()) ?? {}
      const isReady = findCondition(conditions, 'Ready')?.status === 'True'
      return isReady && agent?.address === (addresses[name]?.ipv4 ?? ipv6)
    }
    await until(isMoved, { what: `${name} is Ready at its new address`, ...WAIT_OPTIONS })
  }
  try {
    await shell(`ip address add ${IPV6_PREFIX}1/64 dev ${names.rootLink} nodad`)
    await Promise.all(Object.entries(uplinks).map(move))
    return fleet
  } catch (error) {
    await fleet[Symbol.asyncDispose]()
    throw error
  }
}

const DROP_IPV4 = `ip -4 address flush eth0 && ip -6 route add default via ${IPV6_PREFIX}1 &&
sed -i -E 's|https://[0-9.]+:[0-9]+|https://[${IPV6_PREFIX}1]:${API_PORT}|' /etc/flotilla/kubeconfig`

/** The router takes over the machine's bridge port and address. The lab removes its namespace, because of the name. */
export async function insertRouter(names: LabNames, machine: string, address: string): Promise<NatRouter> {
  const [inside, router] = [machineNetns(names, machine), machineNetns(names, `${machine}-router`)]
  const port = machinePort(names, Number(address.split('.')[3]))
  const mac = (await shell(`ip netns exec ${inside} cat /sys/class/net/eth0/address`)).trim()
  await shell(`ip netns add ${router}
    ip -n ${names.prefix} link set ${port} netns ${router} name lan0
    ip -n ${router} link add eth0 address ${mac} type veth peer name ${port} netns ${names.prefix}
    ip -n ${names.prefix} link set ${port} master ${names.bridge} up
    ip netns exec ${inside} sh -ec '${JOIN_PRIVATE_NETWORK}'`)
  return configureRouter(['ip', 'netns', 'exec', router], address, address.replace(/\d{1,3}$/, '1'))
}
