/** Publishes whether an installed server serves, and why not, for the host's agent and for `flotilla machine add`. */
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { writeDurable } from '../../lib/os/durable-file.ts'
import { LAST_ERROR_FILE, SERVER_RUN_DIR, SERVING_FILE } from '../../lib/os/server-service.ts'
import { formatCommandError } from '../cli/terminal/failure.ts'

const MAX_ERROR_LENGTH = 1_000
/** A URL's credentials, a URL's path, query and fragment, a join token, and anything as long as a key. */
const SECRETS = [
  /(?<=:\/\/)[^\s/@]{1,200}(?=@)/g,
  /(?<=:\/\/[^\s/?#]{1,300}[/?#])[^\s"]+/g,
  /\b[a-z0-9]{6}\.[a-z0-9]{16}\b/g,
  /[A-Za-z0-9+=]{32,}/g,
]

export async function publishServing(directory = SERVER_RUN_DIR): Promise<void> {
  await rm(join(directory, LAST_ERROR_FILE), { force: true })
  await writeDurable(join(directory, SERVING_FILE), `${process.pid}\n`, 0o600)
}

export async function publishFailure(error: unknown, directory = SERVER_RUN_DIR): Promise<void> {
  await writeDurable(join(directory, LAST_ERROR_FILE), `${withoutSecrets(formatCommandError(error))}\n`, 0o600)
  await rm(join(directory, SERVING_FILE), { force: true })
}

/** Everyone who can read Machines sees the result. A parser's error quotes its input after the first line. */
function withoutSecrets(message: string): string {
  const [firstLine = ''] = message.split('\n')
  return SECRETS.reduce((text, secret) => text.replace(secret, '***'), firstLine).slice(0, MAX_ERROR_LENGTH)
}
