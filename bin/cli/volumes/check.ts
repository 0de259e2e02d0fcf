/** `flotilla volume check`: creates a RestoreTest and follows its status. The test continues after Ctrl-C. */

import type { RestoreTest, RestoreTestSettings } from '../../../crds/backup/restore-test.ts'
import { backupNamePrefix, sourceKey } from '../../../crds/backup/volume-backup.ts'
import { durationOr } from '../../../crds/kind/duration.ts'
import { RESTORE_TESTS } from '../../../lib/client/resources.ts'
import { isTestFinished, requestedSource, testedSources } from '../../../lib/domain/backups/restore-test-history.ts'
import { readMachineInfo } from '../../../lib/domain/operations/client/fleet-info.ts'
import { continuationOf, follow, readerOf } from '../../../lib/domain/operations/client/follow.ts'
import { createObject } from '../../../lib/domain/operations/client/objects.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'
import { CONTROLLER_WAIT_MS, resolveSource } from './backups.ts'

interface CheckOptions {
  readonly namespace?: string
  readonly container?: string
  readonly timeout?: string
  readonly machine?: string
  readonly filesOnly?: boolean
  readonly output?: string
}

/** Resolves with the exit code, which is the command's if that has failed. */
export async function checkVolume(
  session: Session,
  word: string,
  command: string[],
  options: CheckOptions,
): Promise<number> {
  const { api, out, signal } = session
  const source = await resolveSource(session, word, options.namespace)
  const draft = {
    metadata: { generateName: backupNamePrefix(source) },
    spec: { source: { kind: source.kind, name: source.name }, ...parseSettings(command, options) },
  }
  if (options.machine) await requireMachine(session, options.machine)
  const created = await createObject(api, RESTORE_TESTS, draft, { namespace: source.namespace, signal })
  const test = await followTest(session, created)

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

/** Prints the progress, and resolves with the finished test. */
async function followTest(session: Session, created: RestoreTest): Promise<RestoreTest> {
  return await follow(session, {
    subject: 'the test',
    initial: created,
    read: readerOf(session, RESTORE_TESTS, created),
    check: (test, { elapsedMs }) => {
      if (!test.status?.phase && elapsedMs > CONTROLLER_WAIT_MS)
        throw new Error('the restore test has not started; check "flotilla status"')
      return isTestFinished(test) ? test : undefined
    },
    describe: (test) => test.status?.message && `${sourceKey(requestedSource(test))}: ${test.status.message}`,
    onDeleted: () => {
      throw new Error('the restore test was canceled')
    },
    continuation: continuationOf(created),
  })
}
