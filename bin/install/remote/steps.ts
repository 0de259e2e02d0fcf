/** The steps that change a host. Each runs the commands that an administrator would run, and is safe to repeat. */
import { isIPv4 } from 'node:net'
import { parseJoinCredentials } from '../../../lib/join/credentials.ts'
import type { DebianPackage } from '../../../lib/os/debian-package.ts'
import type { CommandContext } from '../../cli/client/session.ts'
import { printable } from '../../cli/terminal/output.ts'
import { step } from '../../cli/terminal/progress.ts'
import type { Fleet } from './fleet.ts'
import type { Host } from './host.ts'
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

export async function installFirstServer(
  host: Host,
  advertiseHost: string | undefined,
  context: CommandContext,
): Promise<void> {
  const command = ['flotilla', 'install', 'server', '--cluster-init']
  const address = advertiseHost ?? defaultAdvertiseHost(host)
  if (address) command.push('--advertise-host', address)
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
export async function checkServer(host: Host, context: CommandContext): Promise<void> {
  const script = exclusiveCommand(['flotilla', 'install', 'server'])
  await runStep(host, { title: 'checking the server', script }, context)
}

/** Starts the agent of a member. Resolves with false if the host has never joined, or was removed from the fleet. */
export async function checkMachine(host: Host, context: CommandContext): Promise<boolean> {
  if (host.machineName === undefined) return false
  const script = loadScript('check-machine', [host.machineName])
  const output = await runStep(host, { title: 'checking the machine', script }, context)
  return parseFields(output).isMember === 'yes'
}

/** Joins with a single-use token. A machine that was removed from the fleet keeps its name. */
export async function joinFleet(host: Host, role: Role, fleet: Fleet, context: CommandContext): Promise<void> {
  const command = ['flotilla', 'join', '-']
  if (role === 'machine' && host.machineName) command.push('--name', host.machineName)
  const url = await createJoinUrl(fleet, role, host)
  try {
    await runStep(host, { title: `joining as a ${role}`, script: exclusiveCommand(command), input: url }, context)
  } finally {
    await deleteToken(fleet, url).catch(() => undefined) // a token that cannot be deleted expires
  }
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

function runStep(host: Host, { title, script, input }: Step, context: CommandContext): Promise<string> {
  const work = (): Promise<string> => host.run(script, input)
  return step(context, `${host.target}: ${title}`, work, () => host.target)
}
