/** Finds clones, hosts that are listed twice, and duplicate names. Pure. */
import type { Machine } from '../../../../crds/machine/machine.ts'
import { isMachineReady } from '../../../../lib/domain/machines/state.ts'
import type { ExaminedHost } from './facts.ts'
import { commandBlock, error, type Problem, warning } from './finding.ts'
import { listMachineAddresses } from './fleet-state.ts'

const NEW_MACHINE_ID = ['systemd-id128 new >/etc/machine-id', 'rm -f /var/lib/dbus/machine-id', 'systemctl reboot']
/** The credentials are deleted before the purge, so that nothing on the copy can act in the name of the original. */
const ERASE_COPY = [
  'systemctl stop flotilla-agent flotilla-controllers flotilla-server',
  'rm -rf /etc/flotilla/*kubeconfig /var/lib/flotilla/*kubeconfig /var/lib/flotilla/etcd',
  'DEBIAN_FRONTEND=noninteractive apt-get -y purge flotilla </dev/null',
]

/** Of two listed hosts that conflict, the later one is reported. */
export function checkIdentity(
  host: ExaminedHost,
  hosts: readonly ExaminedHost[],
  machines: readonly Machine[],
): Problem[] {
  const earlier = hosts.slice(0, hosts.indexOf(host))
  const alias = earlier.find(({ facts }) => facts.bootId === host.facts.bootId && hasMachineId(host, facts.machineId))
  if (alias) return [error(`it is the same host as ${alias.target}`, 'List it only once.')]

  const own = machines.find(({ metadata }) => metadata.name === host.host.machineName)
  if (own) return checkMember(host, hosts, own)
  const namesake = machines.find(({ metadata }) => metadata.name === host.name)
  const others = machines.filter((machine) => machine !== namesake)
  return [...checkName(host, earlier, namesake), ...checkMachineId(host, earlier, others)]
}

/** The host has the credentials of `machine`. */
function checkMember(host: ExaminedHost, hosts: readonly ExaminedHost[], machine: Machine): Problem[] {
  const problems = checkCopy(host, hosts, machine)
  const { name } = machine.metadata
  if (host.name === name || problems.some(({ severity }) => severity === 'error')) return problems
  const remedy = `Omit name=${host.name}, or run "flotilla machine remove ${name}" first.`
  return [error(`it has joined as ${name}, and a machine cannot be renamed`, remedy)]
}

function checkCopy(host: ExaminedHost, hosts: readonly ExaminedHost[], machine: Machine): Problem[] {
  const { facts } = host
  const { name } = machine.metadata
  const { machineID, bootID } = machine.status ?? {}
  const hasSameId = hasMachineId(host, machineID)
  if (machineID === undefined || facts.bootId === bootID) return []

  const isAlsoListed = hosts.some((other) => other.host.machineName === name && other.facts.bootId !== facts.bootId)
  const hasRebooted = hasSameId && hasMachineAddress(host, machine)
  if (hasRebooted) return []
  if (!isMachineReady(machine) && !isAlsoListed) {
    const cause = `it takes the place of machine ${name}, which is not ready and had another machine ID`
    return hasSameId ? [] : [warning(cause, 'If this host is a copy, do not start the original again.')]
  }
  const [address = 'another address'] = listMachineAddresses(machine)
  const commands = hasSameId ? [...ERASE_COPY, ...NEW_MACHINE_ID] : ERASE_COPY
  return [
    error(
      `it has the credentials of machine ${name}, which is another host at ${address}, so one disk is a copy of the other`,
      ...commandBlock("To erase Flotilla's data and volumes from the copy, run as root on the copy only", commands),
    ),
  ]
}

function checkName(host: ExaminedHost, earlier: readonly ExaminedHost[], namesake: Machine | undefined): Problem[] {
  const { name, target } = host
  const rename = `List this host as ${target},name=NAME, or run "hostnamectl set-hostname NAME" on it.`
  if (/^localhost(?:\.|$)/.test(name)) return [error(`its name is ${name}`, rename)]
  if (namesake && !canClaim(host, namesake)) {
    const cause = `the fleet already has a machine named ${name}`
    const mayBeReinstalled = !isMachineReady(namesake) || hasMachineAddress(host, namesake)
    if (!mayBeReinstalled) return [error(cause, rename)]
    const remove = [`flotilla machine remove ${name} --force`]
    return [
      error(cause, rename, ...commandBlock('If that machine was reinstalled or is gone for good, run instead', remove)),
    ]
  }
  const owner = earlier.find((other) => other.name === name)
  return owner ? [error(`${owner.target} has the same name, ${name}`, rename)] : []
}

/** The Machine was created in advance, or by an interrupted join of this host. */
function canClaim(host: ExaminedHost, machine: Machine): boolean {
  const { machineID, keyHashes = [] } = machine.status ?? {}
  if (keyHashes.length === 0) return !isMachineReady(machine)
  return host.facts.hasMachineKey && (machineID === undefined || hasMachineId(host, machineID))
}

function checkMachineId(host: ExaminedHost, earlier: readonly ExaminedHost[], machines: readonly Machine[]): Problem[] {
  const duplicate = (owner: string): Problem =>
    error(
      `it has the same machine ID as ${owner}, as after cloning a disk`,
      ...commandBlock('Run on it as root', NEW_MACHINE_ID),
    )
  const listed = earlier.find(({ facts }) => hasMachineId(host, facts.machineId))
  if (listed) return [duplicate(listed.target)]

  const member = machines.find(({ status }) => hasMachineId(host, status?.machineID))
  if (member === undefined) return []
  const { name } = member.metadata
  const isSameHost =
    member.status?.bootID === host.facts.bootId || (!isMachineReady(member) && hasMachineAddress(host, member))
  if (!isSameHost) return [duplicate(`machine ${name}`)]
  const remedy = commandBlock('Remove that entry first', [`flotilla machine remove ${name} --force`])
  return [error(`the fleet still lists this host under its former name, ${name}`, ...remedy)]
}

function hasMachineId({ facts }: ExaminedHost, id: string | undefined): boolean {
  return id !== undefined && facts.machineId === id
}

function hasMachineAddress({ facts, address }: ExaminedHost, machine: Machine): boolean {
  return listMachineAddresses(machine).some((known) => known === address || facts.addresses.includes(known))
}
