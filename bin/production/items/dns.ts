/** The item that compares the addresses of each site with those of the fleet. */
import { isIPv4 } from 'node:net'
import type { DNSName } from '../../../crds/dns/dns-name.ts'
import type { Machine, Unit } from '../../../crds/index.ts'
import { listAddresses } from '../../../crds/machine/public-address.ts'
import { contains, isPublicAddress, parseEnclosingRange } from '../../../crds/subnet/ipv4-range.ts'
import { isParent } from '../../../crds/unit/unit-set.ts'
import { parseValidUnit } from '../../../crds/unit/unit-trigger.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { CLASS_NAME, INGRESS_READY } from '../../../lib/domain/ingress/class.ts'
import { FIREWALL_BLOCKED } from '../../../lib/domain/ingress/machines.ts'
import { readFrontProxies } from '../../../lib/domain/ingress/proxies.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import type { Facts, Site } from '../facts.ts'
import { defineItem, exempt, type Finding, failed, judgeEach, unknown } from '../item.ts'

const NEEDS = ['sites', 'machines', 'units', 'ingressClasses'] as const
type Fleet = Pick<Facts, (typeof NEEDS)[number]>

const MANUAL = 'docs/operations/site-address.md'
const DNS_STATUS = 'flotilla ingress dns status'
const SET_ADDRESS = 'flotilla ingress dns set-address MACHINE ADDRESS'

export const dns = defineItem({
  id: 'dns',
  title: "No site's host name depends on one machine",
  needs: NEEDS,
  judge: (fleet) => judgeEach(fleet.sites, (site, host) => judgeSite(host, site, fleet)),
})

function judgeSite(host: string, site: Site, fleet: Fleet): Finding | undefined {
  const { maintainedBy } = site
  const maintenanceFailure = maintainedBy && judgeMaintenance(maintainedBy)
  if (maintenanceFailure) return maintenanceFailure

  // A Machine reports one address, so its IPv6 address is usually not known.
  const addresses = site.addresses.some(isIPv4) ? site.addresses.filter(isIPv4) : site.addresses
  const machines = fleet.machines.filter((machine) => addresses.some((address) => hasAddress(machine, address)))
  const others = addresses.filter((address) => !machines.some((machine) => hasAddress(machine, address)))
  const foreign = others.filter((address) => !findFloatingUnit(address, fleet) && !isFrontProxy(address, fleet))
  if (foreign.length === addresses.length)
    return unknown(
      `no machine has ${foreign.join(' or ')}; declare a load balancer with "flotilla ingress trust", or NAT with "${SET_ADDRESS}"`,
    )
  if (foreign.length > 0)
    return failed(`no machine has ${foreign.join(' or ')}; correct the records or, behind NAT, run`, SET_ADDRESS)
  if (machines.length === 0) return judgeSharedAddresses(others, fleet)

  const weakness = describeWeakness(machines, fleet)
  if (maintainedBy) return weakness === undefined ? undefined : failed(weakness, DNS_STATUS)
  const privateFlag = addresses.some(isPublicAddress) ? '' : ' --private'
  const add = `flotilla ingress dns add ${host} --rfc2136 SERVER --key-file FILE${privateFlag}`
  if (weakness) return failed(`${weakness}; let the fleet maintain the records, or see ${MANUAL} for other ways`, add)
  return exempt('static records, so some clients wait for a lost machine; "flotilla ingress dns add" maintains them')
}

function judgeMaintenance({ metadata, status }: Readonly<DNSName>): Finding | undefined {
  const ready = findCondition(status?.conditions, 'Ready')
  if (ready === undefined) return unknown(`the records of ${metadata.name} have not been read back yet`)
  if (ready.status !== 'True') return failed(`${metadata.name} is not maintained: ${ready.message}`, DNS_STATUS)
  const published = status?.addresses ?? []
  return published.length > 1 ? undefined : failed(`${metadata.name} has fewer than two addresses`, DNS_STATUS)
}

/** Why the machines that have a record do not make the site redundant. */
function describeWeakness(machines: Fleet['machines'], fleet: Fleet): string | undefined {
  const serving = listServing(fleet)
  const unhealthy = machines.filter((machine) => !serving.includes(machine)).map(({ metadata }) => metadata.name)
  if (unhealthy.length > 0) return `DNS points to ${unhealthy.join(', ')}, where no proxy is reachable`
  return machines.length > 1 ? undefined : `only ${machines[0]?.metadata.name} has a DNS record`
}

/** A floating address or a front proxy needs a second machine to fail over to. */
function judgeSharedAddresses(addresses: readonly string[], fleet: Fleet): Finding | undefined {
  for (const address of addresses) {
    const unit = findFloatingUnit(address, fleet)
    if (unit && (unit.status?.activeReplicas ?? 0) < 2)
      return failed(`fewer than two machines can hold ${address}`, `flotilla why unit/${unit.metadata.name}`)
  }
  return listServing(fleet).length > 1 ? undefined : failed('fewer than two machines run a proxy', 'flotilla status')
}

/** No machine reports a proxy if another ingress controller serves the sites. */
function listServing({ machines }: Fleet): Fleet['machines'] {
  const proxyOf = ({ status }: Readonly<Machine>) => findCondition(status?.conditions, INGRESS_READY)
  const ready = machines.filter(isMachineReady)
  if (!machines.some(proxyOf)) return ready
  return ready.filter((machine) => proxyOf(machine)?.status === 'True' && proxyOf(machine)?.reason !== FIREWALL_BLOCKED)
}

function hasAddress(machine: Readonly<Machine>, address: string): boolean {
  const reported = machine.status?.addresses ?? []
  return listAddresses(machine).includes(address) || reported.some((each) => each.address === address)
}

/** Recognizes manifests/examples/floating-address.yaml under any name. */
function findFloatingUnit(address: string, { units }: Fleet): Readonly<Unit> | undefined {
  return units.filter(isParent).find(({ spec }) => {
    const lines = parseValidUnit(spec)?.all('Service', 'Environment') ?? []
    return lines.some((line) => line.split(/[ "']/).includes(`FLOATING_ADDRESS=${address}`))
  })
}

function isFrontProxy(address: string, { ingressClasses }: Fleet): boolean {
  const builtIn = ingressClasses.find(({ metadata }) => metadata.name === CLASS_NAME)
  const { trusted = [], proxyProtocol = [] } = readFrontProxies(builtIn)
  const single = parseEnclosingRange(`${address}/32`)
  return [...trusted, ...proxyProtocol].some((text) => {
    const range = parseEnclosingRange(text)
    return range && single ? contains(range, single) : text === address
  })
}
