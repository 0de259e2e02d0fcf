/** The inputs of `flotilla machine add` and `machine init`, and how their phases work on several hosts. */
import { setMaxListeners } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { parseDurationMs } from '../../../crds/kind/duration.ts'
import { mapConcurrentlyInOrder } from '../../../lib/async/concurrently.ts'
import type { DebianPackage } from '../../../lib/os/debian-package.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { KubeconfigChoice } from '../../cli/client/kubeconfig.ts'
import type { CommandContext } from '../../cli/client/session.ts'
import type { Io } from '../../cli/terminal/io.ts'
import type { HostSpec } from './host-spec.ts'
import { prepareKubeconfigPath } from './kubeconfig.ts'
import type { LoginContext } from './login.ts'
import { readPackages } from './packages.ts'
import { createPrompts } from './prompts.ts'
import { disconnect } from './ssh.ts'

export interface SshOptions {
  readonly sshConfig?: string
  readonly sshOption?: readonly string[]
  readonly sudoPasswordFile?: string
}

export interface SetupOptions extends KubeconfigChoice, SshOptions {
  readonly package?: readonly string[]
  readonly advertiseHost?: string
  readonly serviceCidr?: string
  /** In milliseconds. */
  readonly leaseDuration?: number
  readonly lockTimeout: string
  readonly ignoreChecks?: readonly string[]
  readonly dryRun?: true
}

/** The settings of the fleet that is created if there is none. */
export interface NewFleet {
  readonly hasSecureDefaults?: true
  readonly backend: 'vxlan' | 'wireguard'
  /** The tunnel's UDP port. */
  readonly port?: number | undefined
  readonly podCidr?: string | undefined
  readonly serviceCidr?: string | undefined
}

export interface SetupRequest {
  /** A new fleet is created on the first. */
  readonly specs: readonly HostSpec[]
  /** This many hosts at the start of `specs` become servers as well as machines. */
  readonly serverCount: number
  readonly newFleet: NewFleet
}

export interface SetupInputs {
  readonly dryRun?: true | undefined
  readonly advertiseHost: string | undefined
  readonly kubeconfig: string
  readonly packages: readonly DebianPackage[]
  readonly lockTimeoutMs: number
  /** For the hosts that join. */
  readonly leaseDurationMs: number | undefined
  /** The errors of these checks become warnings. */
  readonly ignoredChecks: readonly string[]
}

export type SetupContext = LoginContext & SetupRequest & SetupInputs

export const DRY_RUN_RESULT = 'the checks found no error; no host was changed'
export const RETRY_HINT = 'fix the cause and run the command again'
export const CONCURRENT_HOSTS = 10

/** Validates the local inputs before any host is contacted. */
export async function readSetupInputs(options: SetupOptions, { env, signal }: CommandContext): Promise<SetupInputs> {
  return {
    dryRun: options.dryRun,
    advertiseHost: options.advertiseHost,
    leaseDurationMs: options.leaseDuration,
    lockTimeoutMs: parseDurationMs(options.lockTimeout),
    ignoredChecks: options.ignoreChecks ?? [],
    packages: await readPackages(options.package, signal),
    kubeconfig: await prepareKubeconfigPath(options, env),
  }
}

/** Disposing of the result closes the connections to `targets`. */
export async function openLoginContext(
  targets: readonly string[],
  options: SshOptions,
  command: CommandContext,
  io: Io,
): Promise<LoginContext & AsyncDisposable> {
  setMaxListeners(0, command.signal)
  const sshArgs = (options.sshOption ?? []).map((option) => `-o${option}`)
  if (options.sshConfig) sshArgs.push(`-F${options.sshConfig}`)
  const context: LoginContext = {
    ...command,
    prompts: await createPrompts(io, options.sudoPasswordFile, command.signal),
    sshArgs,
    socketDirectory: await mkdtemp('/tmp/flotilla-ssh-'), // $TMPDIR may be too long for a socket's path
  }
  const close = async (): Promise<void> => {
    if (command.signal.aborted) command.note('interrupted: run the same command again to continue')
    await Promise.all(targets.map((target) => disconnect(context, target)))
    await rm(context.socketDirectory, { recursive: true, force: true })
  }
  return { ...context, [Symbol.asyncDispose]: close }
}

/** Works on several hosts at once. Reports each failure as it happens, and resolves with the other results in order. */
export async function runPhase<T extends Pick<HostSpec, 'target'>, R extends object>(
  hosts: readonly T[],
  context: Pick<CommandContext, 'note' | 'signal'>,
  work: (host: T) => Promise<R>,
): Promise<R[]> {
  const attempt = async (host: T): Promise<R | undefined> => {
    try {
      return await work(host)
    } catch (error) {
      if (!context.signal.aborted) context.note(`${host.target}: ${formatFailure(error)}`)
      return undefined
    }
  }
  const results: R[] = []
  await mapConcurrentlyInOrder(hosts, CONCURRENT_HOSTS, attempt, async (result) => {
    if (result !== undefined) results.push(result)
  })
  context.signal.throwIfAborted()
  return results
}

/** The targets of the hosts that a phase has left out. */
export function listFailed(hosts: readonly Pick<HostSpec, 'target'>[], results: typeof hosts): string[] {
  const succeeded = new Set(results.map(({ target }) => target))
  return hosts.map(({ target }) => target).filter((target) => !succeeded.has(target))
}

/** The message may be a command's output, which can have the label already. */
function formatFailure(error: unknown): string {
  const text = errorMessage(error).split('\n').map(printable).join('\n  ')
  return text.startsWith('error: ') ? text : `error: ${text}`
}
