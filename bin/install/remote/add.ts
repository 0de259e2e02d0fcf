/**
 * `flotilla machine add`: inspects the hosts, installs packages, creates a fleet if there is none, and joins them.
 * A host that fails is left out of the later phases. Nothing records progress, so a second run repeats the inspection
 * and performs the missing steps.
 */
import { setMaxListeners } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { parseDurationMs } from '../../../crds/kind/duration.ts'
import { mapConcurrentlyInOrder } from '../../../lib/async/concurrently.ts'
import { limiter } from '../../../lib/async/limiter.ts'
import type { DebianPackage } from '../../../lib/os/debian-package.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import type { KubeconfigChoice } from '../../cli/client/kubeconfig.ts'
import type { CommandContext } from '../../cli/client/session.ts'
import type { Io } from '../../cli/terminal/io.ts'
import { printable } from '../../cli/terminal/output.ts'
import { step } from '../../cli/terminal/progress.ts'
import { machineNameOfHost } from '../../daemons/machine-name.ts'
import { waitForEtcd } from './etcd-health.ts'
import { type Fleet, findFleet, isSameFleet, openThroughServer } from './fleet.ts'
import { type Host, inspectHost } from './host.ts'
import { fetchKubeconfig, prepareKubeconfigPath } from './kubeconfig.ts'
import type { LoginContext } from './login.ts'
import { choosePackage, findRebuild, readPackages } from './packages.ts'
import { findNetworkFault } from './pod-network.ts'
import { createPrompts } from './prompts.ts'
import { disconnect } from './ssh.ts'
import { checkMachine, checkServer, installFirstServer, installPackages, joinFleet } from './steps.ts'

export interface AddOptions extends KubeconfigChoice {
  readonly server?: true
  readonly package?: readonly string[]
  readonly advertiseHost?: string
  readonly sshConfig?: string
  readonly sshOption?: readonly string[]
  readonly sudoPasswordFile?: string
  readonly lockTimeout: string
}

interface Context extends LoginContext {
  /** The hosts as the user named them, without duplicates. A new fleet is created on the first. */
  readonly targets: readonly string[]
  /** Every host becomes a server as well as a machine. */
  readonly asServers: boolean
  readonly advertiseHost: string | undefined
  readonly kubeconfig: string
  readonly packages: readonly DebianPackage[]
  readonly lockTimeoutMs: number
}

const CONCURRENT_HOSTS = 10
const RETRY_HINT = 'fix the cause and run the command again'

/** A host that fails does not stop the others. Rejects at the end if one has failed. */
export async function addMachines(
  targets: readonly string[],
  options: AddOptions,
  command: CommandContext,
  io: Io,
): Promise<void> {
  setMaxListeners(0, command.signal)
  const context = await createContext(targets, options, command, io)
  try {
    const added = await addHosts(context)
    const failed = targets.filter((target) => !added.some((host) => host.target === target))
    if (failed.length > 0) throw new Error(`not added: ${failed.join(', ')}; ${RETRY_HINT}`)
  } finally {
    if (command.signal.aborted) command.note('interrupted: run the same command again to continue')
    await Promise.all(context.targets.map((target) => disconnect(context, target)))
    await rm(context.socketDirectory, { recursive: true, force: true })
  }
  await command.print(`ready: kubeconfig ${context.kubeconfig}`)
}

/** Validates the local inputs before any host is contacted. */
async function createContext(
  targets: readonly string[],
  options: AddOptions,
  command: CommandContext,
  io: Io,
): Promise<Context> {
  const sshArgs = (options.sshOption ?? []).map((option) => `-o${option}`)
  if (options.sshConfig) sshArgs.push(`-F${options.sshConfig}`)
  return {
    ...command,
    targets: [...new Set(targets)],
    asServers: options.server === true,
    advertiseHost: options.advertiseHost,
    lockTimeoutMs: parseDurationMs(options.lockTimeout),
    packages: await readPackages(options.package, command.signal),
    prompts: await createPrompts(io, options.sudoPasswordFile, command.signal),
    kubeconfig: await prepareKubeconfigPath(options, command.env),
    sshArgs,
    socketDirectory: await mkdtemp('/tmp/flotilla-ssh-'), // $TMPDIR may be too long for a socket's path
  }
}

/** Resolves with the hosts that are ready. */
async function addHosts(context: Context): Promise<Host[]> {
  const listed = context.targets.map((target) => ({ target }))
  const inspected = await runPhase(listed, context, ({ target }) => inspectHost(target, context))
  if (inspected.length === 0) return []

  const fleet = await findFleet(context.kubeconfig, inspected, context)
  if (fleet) context.note(`using the fleet in ${context.kubeconfig}`)
  const installed = await runPhase(inspected, context, async (host) => {
    assertCanJoin(host, inspected, fleet)
    await ensurePackages(host, fleet, context)
    return host
  })
  if (fleet) return joinHosts(installed, fleet, context)

  const server = await createFleet(installed, context)
  const hosts = installed.map((host) => (host.target === server.target ? server : host))
  return joinHosts(hosts, openThroughServer(server), context)
}

function assertCanJoin(host: Host, allHosts: readonly Host[], fleet: Fleet | undefined): void {
  const nameOwner = allHosts.find(({ hostname }) => hostname === host.hostname) ?? host
  if (nameOwner !== host && host.machineName === undefined)
    throw new Error(`${nameOwner.target} has the same host name: run "hostnamectl set-hostname NAME" on one of them`)
  if (host.ca !== undefined && !isSameFleet(host.ca, fleet?.ca))
    throw new Error('it belongs to another fleet: pass that --kubeconfig, or run "apt purge flotilla" on it')
}

async function ensurePackages(host: Host, fleet: Fleet | undefined, context: Context): Promise<void> {
  const deb = choosePackage(host, context.packages, fleet?.version)
  const rebuild = findRebuild(host, context.packages)
  if (rebuild && !deb)
    context.note(
      `${host.target}: keeps another build of ${host.version}; to replace it, run "flotilla upgrade ${rebuild.path}"`,
    )
  const createsFleet = fleet === undefined && host.target === context.targets[0]
  const becomesServer = !host.isServer && (context.asServers || createsFleet)
  const withEtcd = becomesServer && !host.hasEtcd
  if (deb || withEtcd) await installPackages(host, { deb, withEtcd, lockTimeoutMs: context.lockTimeoutMs }, context)
}

/** Resolves with the new state of the host that has become the first server. */
async function createFleet(hosts: readonly Host[], context: Context): Promise<Host> {
  const [firstTarget] = context.targets
  // Another host can replace a first host that has failed only if nothing distinguishes them.
  const areInterchangeable = context.asServers && !context.advertiseHost
  const chosen = areInterchangeable ? hosts[0] : hosts.find(({ target }) => target === firstTarget)
  if (chosen === undefined) throw new Error(`no fleet was created on ${firstTarget}; ${RETRY_HINT}`)

  const [server] = await runPhase([chosen], context, async (host) => {
    await installFirstServer(host, context.advertiseHost, context)
    await fetchKubeconfig(host, context.kubeconfig, context)
    return inspectHost(host.target, context)
  })
  if (server === undefined) throw new Error(`no fleet was created on ${chosen.target}; ${RETRY_HINT}`)
  return server
}

async function joinHosts(hosts: readonly Host[], fleet: Fleet, context: Context): Promise<Host[]> {
  const { asServers, signal } = context
  const oneServerAtATime = limiter(1) // etcd adds one member at a time
  const joined = await runPhase(hosts, context, async (host) => {
    if (host.isServer) await checkServer(host, context)
    const isMember = await checkMachine(host, context)
    if (!isMember) await joinFleet(host, 'machine', fleet, context)
    if (asServers && !host.isServer) await oneServerAtATime(() => joinFleet(host, 'server', fleet, context))
    const roles = asServers || host.isServer ? 'a machine and a server' : 'a machine'
    const fault = await checkPodNetwork(host, fleet, context)
    const result = fault
      ? `joined as ${roles}, but its pod network is not ready: ${printable(fault)}`
      : `ready as ${roles}`
    await context.print(`${host.target}: ${result}`)
    return host
  })
  if (asServers && joined.length > 0) {
    const conditions = await step(context, 'checking etcd', () => waitForEtcd(fleet.flotilla, signal))
    await context.print(conditions)
  }
  return joined
}

function checkPodNetwork(host: Host, fleet: Fleet, context: Context): Promise<string | undefined> {
  const name = host.machineName ?? machineNameOfHost(host.hostname ?? '')
  const check = (): Promise<string | undefined> => findNetworkFault(fleet.flotilla, name, context.signal)
  return step(context, `${host.target}: checking the pod network`, check, () => host.target)
}

/** Works on several hosts at once. Reports each failure as it happens, and resolves with the other hosts in order. */
async function runPhase<T extends Pick<Host, 'target'>>(
  hosts: readonly T[],
  context: Context,
  work: (host: T) => Promise<Host>,
): Promise<Host[]> {
  const attempt = async (host: T): Promise<Host | undefined> => {
    try {
      return await work(host)
    } catch (error) {
      if (!context.signal.aborted) context.note(`${host.target}: ${formatFailure(error)}`)
      return undefined
    }
  }
  const succeeded: Host[] = []
  await mapConcurrentlyInOrder(hosts, CONCURRENT_HOSTS, attempt, async (host) => {
    if (host !== undefined) succeeded.push(host)
  })
  context.signal.throwIfAborted()
  return succeeded
}

/** The message may be a command's output, which can have the label already. */
function formatFailure(error: unknown): string {
  const text = errorMessage(error).split('\n').map(printable).join('\n  ')
  return text.startsWith('error: ') ? text : `error: ${text}`
}
