export interface FailureOptions extends ErrorOptions {
  /** The default is 1. */
  readonly exitCode?: number
}

/** A failure whose messages are complete, so that the command prints them as they are. */
export class CommandFailure extends Error {
  readonly messages: readonly string[]
  readonly exitCode: number

  constructor(messages: readonly string[], options?: FailureOptions) {
    super(messages.join('\n'), options)
    this.messages = messages
    this.exitCode = options?.exitCode ?? 1
  }
}
