/** Turns the output of a failed ssh into an error with a next step. */

/** The script did not start. */
export class LoginError extends Error {
  /** The login may succeed if ssh can prompt for a password, a passphrase or the acceptance of a host key. */
  readonly needsTerminal: boolean

  constructor(message: string, needsTerminal = false) {
    super(message)
    this.needsTerminal = needsTerminal
  }
}

interface KnownFailure {
  /** Matches OpenSSH's output. */
  readonly pattern: RegExp
  readonly describe: (match: string) => string
  readonly needsTerminal?: true
}

/** The first match applies. */
const KNOWN_FAILURES: readonly KnownFailure[] = [
  {
    pattern: /IDENTIFICATION HAS CHANGED/,
    describe: () => 'its host key has changed: if it was reinstalled, remove the old key (ssh-keygen -R)',
  },
  {
    pattern: /Host key verification failed/,
    describe: () => 'unknown host key: use a terminal, or pass -o StrictHostKeyChecking=accept-new',
    needsTerminal: true,
  },
  {
    pattern: /Permission denied \([\w,@.-]{1,200}\)/,
    describe: (match) => `cannot log in: ${match}; check the user name and your key`,
    needsTerminal: true,
  },
  {
    pattern: /^ssh: .*/m,
    describe: (match) => `unreachable: ${match}; check the address (a port is given as ssh://HOST:PORT)`,
  },
  {
    pattern: /timed out during banner exchange/,
    describe: () => 'unreachable: no response from sshd; check the address and any jump host',
  },
  {
    // ssh discards the messages of a jump host when it shares the connection.
    pattern: /closed by UNKNOWN/,
    describe: () => 'cannot log in through the jump host or proxy: run "ssh" with this host to see why',
    needsTerminal: true,
  },
]

/** The exit status with which ssh reports its own failure. */
const SSH_FAILED = 255
const MAX_ERROR_LINES = 8

export function toLoginError(output: string): LoginError {
  for (const { pattern, describe, needsTerminal } of KNOWN_FAILURES) {
    const match = pattern.exec(output)
    if (match) return new LoginError(describe(match[0]), needsTerminal)
  }
  const cause =
    lastLines(output) || "the session ended without output; check the user's login shell and any forced command"
  return new LoginError(`cannot run commands over SSH: ${cause}`)
}

/** For a script that started and then failed. */
export function toScriptError(code: number | null, output: string): Error {
  if (code === SSH_FAILED) return new Error('the SSH connection was lost')
  return new Error(lastLines(output) || `exit status ${code}`)
}

function lastLines(text: string): string {
  return text.trim().split('\n').slice(-MAX_ERROR_LINES).join('\n')
}
