/** Client for the exec subresource, using the v5.channel.k8s.io protocol like kubectl and `flotilla exec`. */

import { isUpgradeRequired } from '../../../../lib/client/message-compat.ts'
import { authorization, authSubprotocols } from '../data/session.ts'

const PROTOCOL = 'v5.channel.k8s.io'
const [STDIN, STDOUT, STATUS, RESIZE] = [0, 1, 3, 4]
/** Pasted text is split, because agents reject much larger messages. */
const PIECE_BYTES = 32 * 1024

interface ShellEvents {
  onOutput(bytes: Uint8Array): void
  onOpen(): void
  /** Receives a message for the user. */
  onEnd(how: string): void
}

export interface Shell {
  type(text: string): void
  resize(columns: number, rows: number): void
  close(): void
}

export function openShell(path: string, { onOutput, onOpen, onEnd }: ShellEvents): Shell {
  const socket = new WebSocket(`${location.origin.replace(/^http/, 'ws')}${path}`, [PROTOCOL, ...authSubprotocols()])
  socket.binaryType = 'arraybuffer'
  let [hasBegun, ending] = [false, 'The connection was lost, which terminated the shell.']
  socket.onopen = () => {
    hasBegun = true
    onOpen()
  }
  socket.onmessage = ({ data }: MessageEvent<ArrayBuffer>) => {
    const bytes = new Uint8Array(data)
    if (bytes[0] === STDOUT) onOutput(bytes.subarray(1))
    if (bytes[0] === STATUS) ending = describeExit(new TextDecoder().decode(bytes.subarray(1)))
  }
  socket.onclose = () => {
    if (hasBegun) onEnd(ending)
    else void fetchHandshakeError(path).then(onEnd)
  }
  const send = (channel: number, payload: Uint8Array): void => {
    if (socket.readyState !== WebSocket.OPEN) return
    const message = new Uint8Array(payload.length + 1)
    message[0] = channel
    message.set(payload, 1)
    socket.send(message)
  }
  return {
    type: (text) => {
      const bytes = new TextEncoder().encode(text)
      for (let at = 0; at < bytes.length; at += PIECE_BYTES) send(STDIN, bytes.subarray(at, at + PIECE_BYTES))
    },
    resize: (columns, rows) => send(RESIZE, new TextEncoder().encode(JSON.stringify({ Width: columns, Height: rows }))),
    close: () => socket.close(),
  }
}

interface EndStatus {
  readonly status?: string
  readonly message?: string
  readonly details?: { readonly causes?: readonly { readonly reason?: string; readonly message?: string }[] }
}

export function describeExit(text: string): string {
  const { status, message = '', details } = JSON.parse(text) as EndStatus
  if (status === 'Success') return 'The shell exited.'
  const code = details?.causes?.find(({ reason }) => reason === 'ExitCode')?.message
  return code === undefined ? `Cannot start a shell: ${message}` : `The shell exited with code ${code}.`
}

/** Browsers hide the response to a failed WebSocket handshake, so the request is repeated over plain HTTP. */
async function fetchHandshakeError(path: string): Promise<string> {
  try {
    const answer = await fetch(path, { headers: authorization() })
    const { message = '' } = (await answer.json()) as { readonly message?: string }
    return isUpgradeRequired({ message }) ? 'The connection was refused.' : `Cannot start a shell: ${message}`
  } catch {
    return 'The console is unreachable.'
  }
}
