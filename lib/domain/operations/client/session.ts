/** What an operation needs to act for a user. A command provides it, and so does the controller of Rollouts. */
import type { Requests, Transport } from '../../../client/transport.ts'
import type { Sockets } from '../../../client/websocket.ts'
import type { Wording } from './wording.ts'

/** Calls reject with `ApiError`, `UnreachableError` or the signal's reason. */
export interface UserApi extends Requests, Sockets, Pick<Transport, 'stream'> {
  /** For objects that name none. In a command, the value of `--namespace` or that of the kubeconfig's context. */
  readonly namespace: string
}

export interface TextOutput {
  /** Writes to standard output, and waits for a slow reader. */
  write(text: string): Promise<void>
  line(text: string): Promise<void>
  /** Writes a diagnostic line to standard error. */
  note(text: string): void
  /** Writes a warning to standard error, unless the same one has already been printed. */
  warn(text: string): void
}

export interface ApiSession {
  readonly api: UserApi
  readonly out: TextOutput
  readonly signal: AbortSignal
  readonly wording?: Wording
}
