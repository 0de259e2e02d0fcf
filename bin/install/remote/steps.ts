/** The steps that change a host. Each runs the commands that an administrator would run, and is safe to repeat. */

import { isIPv4 } from 'node:net'
import { parseJoinCredentials } from '../../../lib/domain/join/credentials.ts'
import type { DebianPackage } from '../../../lib/os/debian-package.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { CommandContext } from '../../cli/client/session.ts'
import { step } from '../../cli/terminal/progress.ts'
import type { SetupContext } from './context.ts'
import type { Fleet } from './fleet.ts'
import type { Host } from './host.ts'
import type { HostSpec } from './host-spec.ts'
import { exclusiveCommand, loadScript, parseFields } from './scripts.ts'

interface Installation {
  /** Undefined if the host already has Flotilla. */
  readonly deb: DebianPackage | undefined
  readonly withEtcd: boolean
  /** How long to wait for another package manager. */
  readonly lockTimeoutMs: number
}

interface Step {
  readonly title: string
  readonly script: string
  readonly input?: string | Buffer | undefined
}

interface NamedHost extends HostSpec {
  readonly host: Host
  readonly name: string
}

type Role = 'machine' | 'server'

const MIB = 1024 * 1024

export async function installPackages(host: Host, installation: Installation, context: CommandContext): Promise<void> {
  const { deb, withEtcd, lockTimeoutMs } = installation
  const neededMiB = deb ? Math.ceil((deb.content.length + deb.installedBytes) / MIB) : 1
  const lockTimeoutSeconds = Math.ceil(lockTimeoutMs / 1_000)
  const args = [neededMiB, lockTimeoutSeconds, withEtcd, deb?.sha256 ?? ''].map(String)
  const script = loadScript('install-packages', args)
  await runStep(host, { title: 'installing packages', script, input: deb?.content }, context)
}

export async function installFirstServer({ host, address }: NamedHost, context: SetupContext): Promise<void> {
  const { serviceCidr, hasSecureDefaults } = context.newFleet
  const advertiseHost = context.advertiseHost ?? address ?? defaultAdvertiseHost(host)
  const flags = toFlags({ 'advertise-host': advertiseHost, 'service-cidr': serviceCidr })
  const command = ['flotilla', 'install', 'server', '--cluster-init', ...flags, ...leaseFlags(context)]
  if (hasSecureDefaults) command.push('--secure-defaults')
  const output = await runStep(host, { title: 'creating a new fleet', script: exclusiveCommand(command) }, context)
  for (const notice of backupNoticesFromOutput(output)) context.note(`${host.target}: ${printable(notice)}`)
}

/** The server advertises the address at which SSH reached it, and the hosts that join follow it to that network. */
export function defaultAdvertiseHost({ address }: Host): string | undefined {
  return isIPv4(address) && !address.startsWith('127.') ? address : undefined
}

/** The host may run 0.3.0, whose `install server` names the backup key only in this labeled line. */
function backupNoticesFromOutput(output: string): string[] {
  return output.split('\n').filter((line) => line.startsWith('backups: '))
}

/** Starts the services of an installed server if they are stopped. */
export async function checkServer({ host }: NamedHost, context: SetupContext): Promise<void> {
  const script = loadScript('check-server', leaseFlags(context))
  await runStep(host, { title: 'checking the server', script }, context)
}

/** Starts the agent of a member. Resolves with false if the host has never joined, or was removed from the fleet. */
export async function checkMachine(member: NamedHost, context: CommandContext): Promise<boolean> {
  const { host } = member
  if (host.machineName === undefined) return false
  const script = loadScript('check-machine', [host.machineName, ...agentFlags(member)])
  const output = await runStep(host, { title: 'checking the machine', script }, context)
  return parseFields(output).isMember === 'yes'
}

/** Joins with a single-use token. */
export async function joinFleet(member: NamedHost, role: Role, fleet: Fleet, context: SetupContext): Promise<void> {
  const { host, name, address } = member
  const flags = role === 'machine' ? agentFlags(member) : toFlags({ 'advertise-host': address })
  const command = ['flotilla', 'join', '-', '--name', name, ...flags, ...leaseFlags(context)]
  const url = await createJoinUrl(fleet, role, host)
  try {
    await runStep(host, { title: `joining as a ${role}`, script: exclusiveCommand(command), input: url }, context)
  } finally {
    await deleteToken(fleet, url).catch(() => undefined) // a token that cannot be deleted expires
  }
}

/** Omits the options without a value, which a host with an older build may not know. */
export function toFlags(options: Readonly<Record<string, string | number | undefined>>): string[] {
  return Object.entries(options).flatMap(([name, value]) => (value === undefined ? [] : `--${name}=${value}`))
}

function agentFlags({ address, labels }: HostSpec): string[] {
  return [...toFlags({ address }), ...Object.entries(labels).map(([key, value]) => `--label=${key}=${value}`)]
}

function leaseFlags({ leaseDurationMs }: SetupContext): string[] {
  return leaseDurationMs === undefined ? [] : [`--lease-duration=${leaseDurationMs / 1_000}s`]
}

async function createJoinUrl(fleet: Fleet, role: Role, { target }: Host): Promise<string> {
  const flags = ['--url', '--uses=1', '--ttl=15m', `--description=for ${target}`]
  if (role === 'server') flags.push('--server')
  const output = await fleet.flotilla('token', 'create', ...flags)
  const [url = ''] = output.split('\n')
  return url
}

/** Passes only the token's ID, because arguments appear in the process list. */
async function deleteToken(fleet: Fleet, joinUrl: string): Promise<void> {
  const { token } = parseJoinCredentials({ server: joinUrl })
  const [id = ''] = token.split('.')
  await fleet.flotilla('token', 'delete', id)
}

export function runStep(host: Host, { title, script, input }: Step, context: CommandContext): Promise<string> {
  const work = (): Promise<string> => host.run(script, input)
  return step(context, `${host.target}: ${title}`, work, () => host.target)
}
