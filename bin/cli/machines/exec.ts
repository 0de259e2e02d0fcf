/** `flotilla exec`: runs a command in a pod or on a machine, over the v5.channel.k8s.io WebSocket protocol. */
import type WebSocket from 'ws'
import { attach, type Captured, captureOutput, runOnMachine, sendWindowSize } from '../../../lib/client/exec.ts'
import { MACHINES, objectPath, PODS, UNITS } from '../../../lib/client/resources.ts'
import { resolveReference } from '../../../lib/domain/operations/client/reference.ts'
import { isSameType } from '../../../lib/domain/operations/workloads/members.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { resolveKindWord } from '../client/kind-word.ts'
import type { Session } from '../client/session.ts'
import { findExecTarget } from '../workloads/exec-target.ts'

export interface StreamOptions {
  readonly stdin?: boolean
  readonly tty?: boolean
}

export interface ExecOptions extends StreamOptions {
  readonly namespace?: string
  readonly container?: string
}

/** Returns the command's exit code. Rejects if it could not start or the connection was lost. */
export async function exec(
  session: Session,
  where: string,
  words: readonly string[],
  options: ExecOptions,
): Promise<number> {
  const leading = await resolveKindWord(session, [where, ...words.slice(0, 1)], options, MACHINES)
  const [target = where, ...command] = [...leading, ...words.slice(1)]
  if (command.length === 0) throw new Error(`specify a command after --: flotilla exec ${target} -- uptime`)
  const isMachineList = target.includes(',') && !target.includes('/')
  if (isMachineList) return await execOnMachines(session, target.split(','), command, options)
  const { path, container } = await resolveDestination(session, target, options)
  const query = new URLSearchParams(command.map((word): [string, string] => ['command', word]))
  if (container !== undefined) query.set('container', container)
  return await connectStreams(session, `${path}/exec`, query, options)
}

/** Continues after a failure, and returns the first exit code that is not 0. */
async function execOnMachines(
  session: Session,
  machines: readonly string[],
  command: readonly string[],
  options: ExecOptions,
): Promise<number> {
  const { out, signal } = session
  if (options.stdin || options.tty) throw new Error('--stdin and --tty require a single machine')
  if (machines.includes('')) throw new Error('separate the machines with commas and no spaces, such as m1,m2')
  let firstFailure = 0
  for (const machine of new Set(machines)) {
    out.note(`${machine}:`)
    try {
      const code = await exec(session, `machine/${machine}`, command, options)
      if (code !== 0) out.note(`error: ${machine}: exit status ${code}`)
      firstFailure ||= code
    } catch (error) {
      signal.throwIfAborted()
      out.note(`error: ${machine}: ${errorMessage(error)}`)
      firstFailure ||= 1
    }
  }
  return firstFailure
}

/** Connects the standard streams to the `exec` or `attach` subresource at `path`, and returns the exit code. */
export async function connectStreams(
  session: Session,
  path: string,
  query: URLSearchParams,
  options: StreamOptions,
): Promise<number> {
  const { api, io, out, signal } = session
  const socket = await api.openSocket(`${path}?${withStreams(session, query, options)}`, signal)
  const restore = options.tty ? enterRawMode(session, socket) : () => {}
  const stdin = options.stdin ? io.stdin : undefined
  try {
    return await attach(socket, { stdin, stdout: out.write, stderr: out.errorBytes }, signal)
  } finally {
    restore()
    // An open stdin would keep the process alive after the command has ended.
    stdin?.destroy()
  }
}

/** Runs a command on a machine, and returns the beginning of its output. */
export function capture({ api, signal }: Session, machine: string, command: readonly string[]): Promise<Captured> {
  return captureOutput((output) => runOnMachine(api, { machine, command, ...output }, signal))
}

interface Destination {
  /** The API path of a machine, unit or pod. */
  readonly path: string
  readonly container?: string
}

async function resolveDestination(session: Session, word: string, { container }: ExecOptions): Promise<Destination> {
  const reference = await resolveReference(session, word.includes('/') ? word : `machine/${word}`)
  const { type, name } = reference
  if (isSameType(type, UNITS) || isSameType(type, MACHINES) || type.kind === 'Node') {
    if (container !== undefined) throw new Error('--container requires a pod or a workload, such as deployment/shop')
    return { path: objectPath(type.kind === UNITS.kind ? UNITS : MACHINES, name) }
  }
  const target = await findExecTarget(session, reference, container)
  const { metadata, spec } = target.pod
  const hasChosenContainer = container === undefined && spec.containers.length > 1
  if (hasChosenContainer || !isSameType(type, PODS))
    session.out.note(`using container ${target.container} of pod/${metadata.name}`)
  return { path: objectPath(PODS, metadata.name, metadata.namespace), container: target.container }
}

function withStreams({ io }: Session, parameters: URLSearchParams, { stdin, tty }: StreamOptions): URLSearchParams {
  const query = new URLSearchParams(parameters)
  if (stdin) query.set('stdin', 'true')
  query.set('stdout', 'true')
  // A terminal has one stream for both.
  query.set(tty ? 'tty' : 'stderr', 'true')
  if (tty && io.stdout.isTTY) {
    query.set('rows', String(io.stdout.rows))
    query.set('columns', String(io.stdout.columns))
  }
  return query
}

/** Forwards raw keystrokes and window size changes. Returns a function that restores the terminal. */
function enterRawMode({ io }: Session, socket: WebSocket): () => void {
  const { stdin, stdout } = io
  if (!stdin.isTTY) return () => {}
  const resize = (): void => sendWindowSize(socket, stdout.columns ?? 80, stdout.rows ?? 24)
  stdin.setRawMode?.(true)
  stdout.on('resize', resize)
  resize()
  return () => {
    stdout.off('resize', resize)
    stdin.setRawMode?.(false)
  }
}
