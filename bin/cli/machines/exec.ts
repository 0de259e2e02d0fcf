/** `flotilla exec`: runs a command on a machine over the v5.channel.k8s.io WebSocket protocol. */
import type WebSocket from 'ws'
import { attach, type Captured, captureOutput, runOnMachine, sendWindowSize } from '../../../lib/client/exec.ts'
import { MACHINES, objectPath, UNITS } from '../../../lib/client/resources.ts'
import type { Session } from '../client/session.ts'
import { unitNameOf } from '../units/units.ts'

export interface ExecOptions {
  readonly stdin?: boolean
  readonly tty?: boolean
}

/** Returns the command's exit code. Rejects if it could not start or the connection was lost. */
export async function exec(
  session: Session,
  target: string,
  command: readonly string[],
  options: ExecOptions,
): Promise<number> {
  if (command.length === 0) throw new Error('specify a command after --: flotilla exec m1 -- uptime')
  const { api, io, out, signal } = session
  const socket = await api.openSocket(pathOf(session, target, command, options), signal)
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

function pathOf({ io }: Session, target: string, command: readonly string[], { stdin, tty }: ExecOptions): string {
  const [kind, name] = target.includes('/') ? splitTarget(target) : ['machine', target]
  const isUnit = /^(units?|un)$/i.test(kind)
  if (!isUnit && !/^(machines?|ma)$/i.test(kind)) throw new Error(`"${target}" is neither a machine nor unit/NAME`)
  const path = isUnit ? objectPath(UNITS, unitNameOf(name)) : objectPath(MACHINES, name)
  const query = new URLSearchParams(command.map((word): [string, string] => ['command', word]))
  if (stdin) query.set('stdin', 'true')
  query.set('stdout', 'true')
  // A terminal has one stream for both.
  query.set(tty ? 'tty' : 'stderr', 'true')
  if (tty && io.stdout.isTTY) {
    query.set('rows', String(io.stdout.rows))
    query.set('columns', String(io.stdout.columns))
  }
  return `${path}/exec?${query}`
}

function splitTarget(target: string): [string, string] {
  const at = target.indexOf('/')
  return [target.slice(0, at), target.slice(at + 1)]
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
