/** `flotilla volume check`: creates a RestoreTest and follows its status. The test continues after Ctrl-C. */

import { setTimeout as delay } from 'node:timers/promises'
import { RestoreTest, type RestoreTestSettings } from '../../../crds/backup/restore-test.ts'
import { backupNamePrefix, sourceKey } from '../../../crds/backup/volume-backup.ts'
import { durationOr } from '../../../crds/kind/duration.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { collectionPath, RESTORE_TESTS } from '../../../lib/client/resources.ts'
import { isTestFinished, requestedSource, testedSources } from '../../../lib/domain/backups/restore-test-history.ts'
import { continuationOf, noteIfInterrupted } from '../client/continuation.ts'
import { readMachineInfo } from '../client/fleet-info.ts'
import { readObject } from '../client/objects.ts'
import { retryTransient } from '../client/retry.ts'
import type { Session } from '../client/session.ts'
import { printable } from '../terminal/output.ts'
import { resolveSource } from './backups.ts'

interface CheckOptions {
  readonly namespace?: string
  readonly container?: string
  readonly timeout?: string
  readonly machine?: string
  readonly filesOnly?: boolean
  readonly output?: string
}

const POLL_MS = 250
const CONTROLLER_WAIT_MS = 45_000

/** Resolves with the exit code, which is the command's if that has failed. */
export async function checkVolume(
  session: Session,
  word: string,
  command: string[],
  options: CheckOptions,
): Promise<number> {
  const { api, out, signal } = session
  const source = await resolveSource(session, word, options.namespace)
  const body = {
    apiVersion: RestoreTest.apiVersion,
    kind: RestoreTest.kind,
    metadata: { generateName: backupNamePrefix(source) },
    spec: { source: { kind: source.kind, name: source.name }, ...parseSettings(command, options) },
  }
  if (options.machine) await requireMachine(session, options.machine)
  const created = await api.request('POST', collectionPath(RESTORE_TESTS, source.namespace), { body, signal })
  const started = created.value as RestoreTest
  const test = await follow(session, started).catch(noteIfInterrupted(session, continuationOf('the test', started)))

  const { phase, message, exitCode, output, snapshotTime } = test.status ?? {}
  if (options.output) await out.line(JSON.stringify(test))
  else if (output) await out.line(output.trimEnd().split('\n').map(printable).join('\n'))
  if (phase === 'Failed') {
    out.note(printable(`error: the restore test of ${sourceKey(source)} failed: ${message}`))
    return exitCode || 1
  }
  const volumes = testedSources(test).map(sourceKey).join(', ')
  const checked = exitCode === undefined ? 'no command was run' : 'the command succeeded'
  if (!options.output)
    await out.line(`${volumes} passed the restore test: the backup of ${snapshotTime} was restored, and ${checked}`)
  return 0
}

async function requireMachine(session: Session, wanted: string): Promise<void> {
  const machines = await readMachineInfo(session)
  if (!machines.some(({ name }) => name === wanted)) throw new Error(`machine "${wanted}" not found`)
}

function parseSettings(
  command: string[],
  { container, timeout, machine, filesOnly }: CheckOptions,
): RestoreTestSettings {
  if (filesOnly && command.length > 0) throw new Error('--files-only cannot be combined with a command')
  const timeoutSeconds = timeout === undefined ? undefined : Math.ceil(durationOr(timeout, 0) / 1_000)
  if (timeoutSeconds === 0) throw new Error(`invalid --timeout "${timeout}"; use a duration such as 90s or 2h`)
  const usesPolicy = command.length === 0 && !filesOnly
  return { command: usesPolicy ? undefined : command, container, timeoutSeconds, machineName: machine }
}

async function follow({ api, out, signal }: Session, created: RestoreTest): Promise<RestoreTest> {
  const { name, namespace = '' } = created.metadata
  const deadlineMs = performance.now() + CONTROLLER_WAIT_MS
  let test = created
  let shown = ''
  try {
    while (!isTestFinished(test)) {
      const { phase, message = '' } = test.status ?? {}
      if (!phase && performance.now() > deadlineMs)
        throw new Error('the restore test has not started; check "flotilla status"')
      if (message !== shown) out.note(printable(`${sourceKey(requestedSource(test))}: ${message}`))
      shown = message
      await delay(POLL_MS, undefined, { signal })
      test = (await retryTransient(signal, () =>
        readObject(api, RESTORE_TESTS, name, { namespace, signal }),
      )) as RestoreTest
    }
    return test
  } catch (error) {
    throw isApiError(error, 404) ? new Error('the restore test was canceled') : error
  }
}
