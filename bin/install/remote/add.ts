/** `flotilla machine add`: runs the commands that an administrator would run. Each step starts from the host's state. */

import { setMaxListeners } from 'node:events'
import { constants, existsSync } from 'node:fs'
import { access, mkdir, mkdtemp, rm } from 'node:fs/promises'
import { isIPv4 } from 'node:net'
import { dirname } from 'node:path'
import { parseDurationMs } from '../../../crds/kind/duration.ts'
import { mapConcurrentlyInOrder } from '../../../lib/async/concurrently.ts'
import { limiter } from '../../../lib/async/limiter.ts'
import type { DebianPackage } from '../../../lib/os/debian-package.ts'
import { type KubeconfigChoice, locateKubeconfigs } from '../../cli/client/kubeconfig.ts'
import type { CommandContext } from '../../cli/client/session.ts'
import type { Io } from '../../cli/terminal/io.ts'
import { printable } from '../../cli/terminal/output.ts'
import { step } from '../../cli/terminal/progress.ts'
import {
  type Fleet,
  fetchKubeconfig,
  fleetOfKubeconfig,
  fleetOfServer,
  isSameFleet,
  quote,
  waitForMembers,
} from './fleet.ts'
import { EXCLUSIVE, type Host, inspectHost, installPackages } from './host.ts'
import { choosePackage, readPackages } from './packages.ts'
import { createPrompts } from './prompts.ts'
import { runSshOption, type SshContext } from './ssh.ts'

export interface AddOptions extends KubeconfigChoice {
  readonly server?: true
  readonly package?: readonly string[]
  readonly advertiseHost?: string
  readonly sshConfig?: string
  readonly sshOption?: readonly string[]
  readonly sudoPasswordFile?: string
  readonly lockTimeout: string
}

type Context = SshContext & AddOptions & { kubeconfig: string; lockMs: number; packages: readonly DebianPackage[] }

const CONCURRENCY = 10
const RETRY = 'fix the cause and run the command again'
/** etcd adds one member at a time. */
const oneServerAtATime = limiter(1)

/** A host that fails does not stop the others. Rejects at the end if one has failed. */
export async function addMachines(targets: readonly string[], options: AddOptions, command: CommandContext, io: Io) {
  const { signal, env } = command
  setMaxListeners(0, signal)
  const [lockMs, packages] = [parseDurationMs(options.lockTimeout), await readPackages(options.package, signal)]
  const prompts = await createPrompts(io, options.sudoPasswordFile, signal)
  const { wanted } = locateKubeconfigs(options, env)
  const kubeconfig = wanted.find(existsSync) ?? wanted[0] ?? ''
  await mkdir(dirname(kubeconfig), { recursive: true, mode: 0o700 })
  if (!existsSync(kubeconfig)) await access(dirname(kubeconfig), constants.W_OK)
  const socketDirectory = await mkdtemp('/tmp/flotilla-ssh-') // $TMPDIR may be too long for a socket's path
  const sshArgs = (options.sshOption ?? []).map((option) => `-o${option}`)
  if (options.sshConfig) sshArgs.push(`-F${options.sshConfig}`)
  const context = { ...options, ...command, ...prompts, sshArgs, socketDirectory, kubeconfig, lockMs, packages }
  try {
    const added = await addHosts([...new Set(targets)], context)
    const failed = targets.filter((target) => !added.some((host) => host.target === target))
    if (failed.length > 0) throw new Error(`not added: ${failed.join(', ')}; ${RETRY}`)
  } finally {
    if (signal.aborted) command.note('interrupted: run the same command again to continue')
    await Promise.all(targets.map((target) => runSshOption(context, '-Oexit', target)))
    await rm(socketDirectory, { recursive: true, force: true })
  }
  await command.print(`ready: kubeconfig ${kubeconfig}`)
}

async function addHosts(targets: readonly string[], context: Context): Promise<Host[]> {
  const listed = targets.map((target) => ({ target }))
  const hosts = await forEachHost(listed, context, ({ target }) => inspectHost(target, context))
  if (hosts.length === 0) return []
  const existing = await findFleet(hosts, context)
  if (existing) context.note(`using the fleet in ${context.kubeconfig}`)
  const usable = await forEachHost(hosts, context, async (host) => {
    const twin = hosts.find(({ name }) => name === host.name)
    if (twin !== host && !host.machine)
      throw new Error(`${twin?.target} has the same host name: run "hostnamectl set-hostname NAME" on one of them`)
    if (host.ca && !isSameFleet(host.ca, existing?.ca))
      throw new Error('it belongs to another fleet: pass that --kubeconfig, or run "apt purge flotilla" on it')
    const deb = choosePackage(host, context.packages, existing?.version)
    const needsEtcd = !host.etcd && !host.server && (context.server || (!existing && host.target === targets[0]))
    const install = () => installPackages(host, deb, needsEtcd, context.lockMs)
    if (deb || needsEtcd) await step(context, `${host.target}: installing packages`, install, () => host.target)
    return host
  })
  // Only among equal servers can another host take the role of the first.
  const first = usable.find(({ target }) => target === targets[0] || (context.server && !context.advertiseHost))
  const [created] = await forEachHost(!existing && first ? [first] : [], context, (host) => createFleet(host, context))
  const fleet = existing ?? (created && fleetOfServer(created))
  if (!fleet) throw new Error(`no fleet was created on ${first?.target ?? targets[0]}; ${RETRY}`)
  const current = usable.map((host) => (created && host === first ? created : host))
  const added = await forEachHost(current, context, (host) => addHost(host, fleet, context))
  if (context.server && added.length > 0)
    await context.print(await step(context, 'checking etcd', () => waitForMembers(fleet, context.signal)))
  return added
}

/** Reports each failure as it happens, and resolves with the other results in order. */
async function forEachHost<T extends { target: string }, R>(all: T[], context: Context, work: (host: T) => Promise<R>) {
  const results: R[] = []
  const attempt = (host: T) =>
    work(host).catch(({ message }: Error) => {
      const lines = message.replace(/^error: /, '').split('\n')
      if (!context.signal.aborted) context.note(`${host.target}: error: ${lines.map(printable).join('\n  ')}`)
    })
  await mapConcurrentlyInOrder(all, CONCURRENCY, attempt, async (result) => void (result && results.push(result)))
  context.signal.throwIfAborted()
  return results
}

/** Resolves with undefined only if neither the kubeconfig nor a host shows that a fleet exists. */
async function findFleet(hosts: readonly Host[], context: Context): Promise<Fleet | undefined> {
  if (existsSync(context.kubeconfig)) return fleetOfKubeconfig(context.kubeconfig, hosts, context)
  const [server, member] = [hosts.find(({ admin }) => admin), hosts.find(({ ca }) => ca)]
  if (server) await fetchKubeconfig(server, context.kubeconfig, context)
  else if (member) throw new Error(`${member.target} belongs to a fleet: pass its --kubeconfig, or list a server of it`)
  return server && fleetOfServer(server)
}

/** The server advertises the address at which SSH reached it, and the hosts that join follow it to that network. */
async function createFleet(host: Host, context: Context): Promise<Host> {
  const address = context.advertiseHost ?? (isIPv4(host.address) && !host.address.startsWith('127.') && host.address)
  const flags = `--cluster-init${address ? ` --advertise-host ${quote(address)}` : ''}`
  const output = await runStep(host, 'creating a new fleet', `flotilla install server ${flags}`, context)
  for (const [line] of output.matchAll(/^backups: .*/gm)) context.note(`${host.target}: ${printable(line)}`)
  await fetchKubeconfig(host, context.kubeconfig, context)
  return inspectHost(host.target, context)
}

async function addHost(host: Host, fleet: Fleet, context: Context): Promise<Host> {
  const { target, machine } = host
  const join = async (role: 'machine' | 'server', script: string): Promise<string> => {
    const flags = ['--uses=1', '--ttl=15m', `--description=for ${target}`, ...(role === 'server' ? ['--server'] : [])]
    const [url = ''] = (await fleet.flotilla('token', 'create', '--url', ...flags)).split('\n')
    const deleteToken = () => fleet.flotilla('token', 'delete', /#\w+:(\w+)/.exec(url)?.[1] ?? '')
    // A token that cannot be deleted expires.
    return runStep(host, `joining as a ${role}`, script, context, url).finally(() => deleteToken().catch(String))
  }
  if (host.server) await runStep(host, 'checking the server', 'flotilla install server', context)
  // A member only needs its agent. A machine that was removed from the fleet joins again under its name.
  const check = `flotilla get machine ${quote(machine ?? '')} --kubeconfig /etc/flotilla/kubeconfig >/dev/null || exit 0
flotilla install agent; echo member`
  const isMember = machine && (await runStep(host, 'checking the machine', check, context)).endsWith('member\n')
  if (!isMember) await join('machine', `flotilla join -${machine ? ` --name ${quote(machine)}` : ''}`)
  if (context.server && !host.server) await oneServerAtATime(() => join('server', 'flotilla join -'))
  await context.print(`${target}: ready as a machine${context.server || host.server ? ' and a server' : ''}`)
  return host
}

function runStep({ target, run }: Host, title: string, script: string, context: Context, input = ''): Promise<string> {
  const work = () => run(EXCLUSIVE + script, input)
  return step(context, `${target}: ${title}`, work, () => target)
}
