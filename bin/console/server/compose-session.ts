/** Runs a Compose command inside the console, and collects its output. Loaded on first use. */
import { setMaxListeners } from 'node:events'
import { Readable, Writable } from 'node:stream'
import type { FailoverOptions } from '../../../lib/client/failover.ts'
import { describeFailure } from '../../../lib/domain/operations/client/failure.ts'
import { createApi } from '../../cli/client/api.ts'
import type { Session } from '../../cli/client/session.ts'
import type { Io } from '../../cli/terminal/io.ts'
import { createOutput } from '../../cli/terminal/output.ts'
import { rollback } from '../../compose/commands/deployment.ts'
import { start, stop } from '../../compose/commands/lifecycle.ts'
import { withHistoryLimit } from './history-limit.ts'
import { HttpError } from './responses.ts'

export type ProjectCommand =
  | { readonly action: 'preview' | 'rollback' }
  | { readonly action: 'stop' | 'start'; readonly service: string }

/** The end of the output has the result. */
const MAX_OUTPUT_CHARACTERS = 256 * 1024

/** Rejects with the output of a failure. On abort, a rollback that the server has accepted continues. */
export async function runProjectCommand(
  connection: FailoverOptions,
  projectName: string,
  command: ProjectCommand,
  signal: AbortSignal,
): Promise<string> {
  let output = ''
  const collector = new Writable({
    decodeStrings: false,
    write: (chunk, _encoding, done) => {
      output = `${output}${chunk}`.slice(-MAX_OUTPUT_CHARACTERS)
      done()
    },
  })
  setMaxListeners(0, signal)
  const io: Io = {
    stdin: Readable.from([]),
    stdout: collector,
    stderr: collector,
    env: {},
    setExitCode: () => {},
    interruption: () => ({ signal, release: () => {} }),
  }
  const out = createOutput(io, () => {})
  const api = withHistoryLimit(createApi(connection, projectName, out.warn))
  try {
    await dispatch({ io, out, api, signal }, projectName, command)
    return output
  } catch (error) {
    throw new HttpError(422, `${output}${describeFailure(error)}`.trim())
  } finally {
    await api.close()
  }
}

function dispatch(session: Session, projectName: string, command: ProjectCommand): Promise<void> {
  const flags = { namespace: projectName, files: [] }
  switch (command.action) {
    case 'preview':
      return rollback(session, [], { ...flags, dryRun: true })
    case 'rollback':
      return rollback(session, [], { ...flags, wait: true })
    case 'stop':
      return stop(session, [command.service], flags)
    case 'start':
      return start(session, [command.service], flags)
  }
}
