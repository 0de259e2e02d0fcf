/** The client's side of the v5.channel.k8s.io protocol, which carries a remote command's streams and exit code. */
import { once } from 'node:events'
import type { Readable } from 'node:stream'
import type WebSocket from 'ws'
import { MACHINES, objectPath } from './resources.ts'
import type { Sockets } from './websocket.ts'

/** The command is slowed down until the promise resolves. Must not reject. */
export type OutputSink = (chunk: Buffer) => Promise<void>

export interface Streams {
  readonly stdin?: Readable | undefined
  readonly stdout: OutputSink
  readonly stderr: OutputSink
}

export interface MachineCommand extends Streams {
  readonly machine: string
  readonly command: readonly string[]
}

export interface Captured {
  readonly code: number
  readonly stdout: string
  readonly stderr: string
}

interface EndStatus {
  readonly status?: string
  readonly message?: string
  readonly details?: { readonly causes?: readonly { readonly reason?: string; readonly message?: string }[] }
}

export const STDIN = 0
export const STDOUT = 1
export const STDERR = 2
export const STATUS = 3
const RESIZE = 4
export const CLOSE = 255
/** The chunk size of kubectl; agents reject much larger messages. */
const PIECE_BYTES = 32 * 1024
const MAX_OUTPUT_BYTES = 64 * 1024

/** Returns the command's exit code. Rejects if it could not start or the connection was lost. */
export async function runOnMachine(api: Sockets, call: MachineCommand, signal: AbortSignal): Promise<number> {
  const query = new URLSearchParams({ stdout: 'true', stderr: 'true' })
  if (call.stdin) query.set('stdin', 'true')
  for (const word of call.command) query.append('command', word)
  const socket = await api.openSocket(`${objectPath(MACHINES, call.machine)}/exec?${query}`, signal)
  return attach(socket, call, signal)
}

/** Collects about `MAX_OUTPUT_BYTES` of each output of `run`, and discards the rest. */
export async function captureOutput(run: (output: Streams) => Promise<number>): Promise<Captured> {
  const output = { stdout: '', stderr: '' }
  const appendTo =
    (stream: keyof typeof output): OutputSink =>
    async (chunk) => {
      if (output[stream].length < MAX_OUTPUT_BYTES) output[stream] += chunk.toString()
    }
  const code = await run({ stdout: appendTo('stdout'), stderr: appendTo('stderr') })
  return { code, ...output }
}

/** Resolves with the exit code once all output is written. Closes the socket. */
export async function attach(socket: WebSocket, streams: Streams, signal: AbortSignal): Promise<number> {
  const close = (): void => socket.terminate()
  signal.addEventListener('abort', close)
  try {
    signal.throwIfAborted()
    if (streams.stdin) sendInput(streams.stdin, socket)
    const status = await receive(socket, streams)
    signal.throwIfAborted()
    if (status === undefined) throw new ConnectionLostError('the connection closed before the command exited')
    return toExitCode(JSON.parse(status))
  } finally {
    signal.removeEventListener('abort', close)
    close()
  }
}

/** The command's result is unknown. */
export class ConnectionLostError extends Error {}

/** Forwards the output until the socket closes. Returns the message of the status channel. */
async function receive(socket: WebSocket, { stdout, stderr }: Streams): Promise<string | undefined> {
  let status: string | undefined
  let writing = Promise.resolve()
  let pendingWrites = 0
  socket.on('message', (data: Buffer) => {
    const channel = data[0]
    const payload = data.subarray(1)
    if (channel === STATUS) status = payload.toString()
    if (channel !== STDOUT && channel !== STDERR) return
    // A slow reader stops the socket, which stops the command.
    socket.pause()
    pendingWrites++
    writing = writing.then(async () => {
      await (channel === STDOUT ? stdout(payload) : stderr(payload))
      // The agent's ping may wait behind megabytes of buffered output.
      if (payload.length >= PIECE_BYTES) socket.pong()
      pendingWrites--
      if (pendingWrites === 0) socket.resume()
    })
  })
  socket.resume()
  await once(socket, 'close')
  await writing
  return status
}

function toExitCode({ status, message, details }: EndStatus): number {
  if (status === 'Success') return 0
  const code = Number(details?.causes?.find(({ reason }) => reason === 'ExitCode')?.message)
  if (Number.isInteger(code) && code > 0) return code
  throw new Error(message ?? 'the command could not be run')
}

export function sendInput(stdin: Readable, socket: WebSocket): void {
  const pump = async (): Promise<void> => {
    for await (const chunk of stdin) {
      const bytes = chunk as Buffer
      for (let at = 0; at < bytes.length; at += PIECE_BYTES) {
        // On a slow link, the answer to the agent's ping would arrive too late, behind megabytes of buffered input.
        socket.pong()
        await send(socket, STDIN, bytes.subarray(at, at + PIECE_BYTES))
      }
    }
    await send(socket, CLOSE, Buffer.from([STDIN]))
  }
  // The command may exit without reading all input; its status reports the outcome.
  pump().catch(() => {})
}

function send(socket: WebSocket, channel: number, payload: Uint8Array): Promise<void> {
  const message = Buffer.concat([Buffer.from([channel]), payload])
  return new Promise((resolve, reject) => {
    socket.send(message, { binary: true }, (error) => (error ? reject(error) : resolve()))
  })
}

export function sendWindowSize(socket: WebSocket, columns: number, rows: number): void {
  const size = JSON.stringify({ Width: columns, Height: rows })
  send(socket, RESIZE, Buffer.from(`${size}\n`)).catch(() => {}) // `attach` reports a lost connection
}
