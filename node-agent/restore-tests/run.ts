/** One attempt at a restore test, and the removal of what it leaves on the machine. */
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import {
  DEFAULT_COMMAND_TIMEOUT_SECONDS,
  MAX_OUTPUT_CHARS,
  type RestoreTest,
  type RestoreTestStatus,
} from '../../crds/backup/restore-test.ts'
import { sourceKey } from '../../crds/backup/volume-backup.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { abandonAfterAbort } from '../../lib/async/abandon.ts'
import { requestedSource } from '../../lib/domain/backups/restore-test-history.ts'
import { loadRepository } from '../../lib/domain/restic/repository.ts'
import { type RestoredDirectory, restoreSnapshot } from '../../lib/domain/restic/restore.ts'
import { runOrThrow } from '../../lib/os/command.ts'
import { listIfExists } from '../../lib/os/files.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { createHangGuard } from '../hang-guard.ts'
import { findDockerDirectories } from '../pods/docker-directories.ts'
import { openEngine } from '../pods/engine.ts'
import { parseThresholds, type Threshold } from '../pods/pressure/thresholds.ts'
import { type ContainerHost, removeContainers, startContainer, waitForContainer } from './container.ts'
import { restrictHostPaths } from './host-paths.ts'
import { type CommandOutcome, type Copies, type Disk, requireRoom, type Scratch, scratchRoot } from './scratch.ts'
import { runService, stopService } from './service.ts'

export interface Host extends ContainerHost {
  readonly name: string
  readonly dataDir: string
  readonly dockerSocket?: string | undefined
  readonly evictionHard?: string | undefined
}

interface Attempt {
  readonly test: Readonly<RestoreTest>
  readonly host: Host
  readonly scratch: Scratch
  readonly thresholds: readonly Threshold[]
  /** Aborting it fails the test with the given reason. */
  readonly stop: AbortController
  readonly onStep: (message: string) => Promise<void>
}

const COPIES = 'copies'
const DISK_POLL_MS = 200
const REMOVE_TIMEOUT_MS = 3_600_000
const LOOKUP_TIMEOUT_MS = 120_000

/** Tests run one at a time, so one whose pod mounts a hung disk must fail. */
const guardLookup = createHangGuard(LOOKUP_TIMEOUT_MS)

/** Resolves with the result, also after a failure, and aborts `stop`. The caller then calls `removeScratch`. */
export async function runTest(
  test: Readonly<RestoreTest>,
  host: Host,
  stop: AbortController,
  onStep: Attempt['onStep'],
): Promise<RestoreTestStatus> {
  const { uid = '' } = test.metadata
  const scratch = { uid, directory: join(scratchRoot(host.dataDir), uid) }
  const attempt = { test, host, scratch, thresholds: parseThresholds(host.evictionHard), stop, onStep }
  try {
    const copies = await abandonAfterAbort(restoreCopies(attempt), stop.signal)
    if (!test.status?.command) return { phase: 'Completed', message: '' }
    await onStep('running the command')
    const runCommand = test.spec.source.kind === 'Unit' ? runBesideUnit : runInContainer
    return toResult(await abandonAfterAbort(runCommand(attempt, copies), stop.signal), stop.signal)
  } catch (error) {
    return { phase: 'Failed', message: errorMessage(stop.signal.reason ?? error) }
  } finally {
    stop.abort()
  }
}

/**
 * Removes the processes and files of all tests, also of those that an earlier agent ran. With `ownUID`, it rejects only
 * if that test cannot be removed.
 */
export async function removeScratch({ dataDir, dockerSocket }: Host, ownUID?: string): Promise<void> {
  const root = scratchRoot(dataDir)
  // A disk that is mounted there may have other entries.
  const uids = (await listIfExists(root)).filter((name) => /^[\da-f-]{36}$/.test(name))
  for (const uid of uids) {
    await removeTest({ uid, directory: join(root, uid) }, dockerSocket).catch((error: unknown) => {
      if (ownUID === undefined || uid === ownUID) throw error
    })
  }
}

async function removeTest(scratch: Scratch, dockerSocket: string | undefined): Promise<void> {
  const remove = (path: string): Promise<string> =>
    runOrThrow('rm', ['-rf', '--one-file-system', '--', path], { timeoutMs: REMOVE_TIMEOUT_MS })
  try {
    await stopService(scratch)
    await removeContainers(scratch, dockerSocket)
  } finally {
    // Frees the space even while Docker is down. The rest records what the next call must remove.
    await remove(join(scratch.directory, COPIES))
  }
  await remove(scratch.directory)
}

async function restoreCopies(attempt: Attempt): Promise<Copies> {
  const { test, host, scratch, thresholds, onStep } = attempt
  const { signal } = attempt.stop
  const backups = test.status?.backups ?? []
  const disk: Disk = { role: 'nodefs', path: scratchRoot(host.dataDir) }
  const neededBytes = backups.reduce((sum, { totalBytes = 0 }) => sum + totalBytes, 0)
  await removeScratch(host, scratch.uid)
  await mkdir(scratch.directory, { recursive: true, mode: 0o700 })
  await requireRoom(disk, neededBytes, thresholds)
  void stopWhenAlmostFull(disk, attempt)

  const repository = await loadRepository(host.client, signal)
  const copies = new Map<string, RestoredDirectory[]>()
  for (const [index, { sourceName, snapshotID }] of backups.entries()) {
    const source = { ...requestedSource(test), name: sourceName }
    const staging = join(scratch.directory, COPIES, String(index))
    signal.throwIfAborted()
    await onStep(`restoring snapshot ${snapshotID} of ${sourceKey(source)}`)
    // The agent's restic cache is not used, because it would hide damage in the repository.
    const options = { snapshotID, source, staging, isBackground: true, signal }
    copies.set(sourceName, await restoreSnapshot(repository, options))
  }
  return copies
}

async function runBesideUnit(attempt: Attempt, copies: Copies): Promise<CommandOutcome> {
  const { test, host, scratch } = attempt
  const { signal } = attempt.stop
  const unit = await host.client.get(Unit, test.spec.source.name, { signal })
  const restored = [...copies.values()].flat()
  void stopWhenAlmostFull({ role: 'nodefs', path: '/tmp' }, attempt)
  void stopAtTimeout(attempt)
  return runService({ unit, command: test.status?.command ?? [], restored, scratch, dataDir: host.dataDir }, signal)
}

async function runInContainer(attempt: Attempt, copies: Copies): Promise<CommandOutcome> {
  const { test, host, scratch } = attempt
  const { signal } = attempt.stop
  const planned = test.status?.pod as Pod
  const originals = [...copies.values()].flat().map(({ original }) => original)
  const livePaths = [host.dataDir, ...originals.filter((path) => path !== '/')]
  const subject = `a host path of the pod of ${sourceKey(requestedSource(test))}`
  const spec = await guardLookup(subject, () => restrictHostPaths(planned.spec, livePaths))
  signal.throwIfAborted()
  const pod = {
    ...planned,
    metadata: { ...planned.metadata, namespace: test.metadata.namespace ?? '', uid: scratch.uid },
    spec: { ...spec, nodeName: host.name },
  }
  const engine = await openEngine(host.dockerSocket)
  const { images } = await findDockerDirectories(engine)
  void stopWhenAlmostFull({ role: 'imagefs', path: images }, attempt)
  const id = await startContainer({ engine, pod, scratch, copies, signal }, host)
  void stopAtTimeout(attempt)
  return waitForContainer(engine, id, signal)
}

/** The size of a backup can be unknown, and the command and the application also write. */
async function stopWhenAlmostFull(disk: Disk, { thresholds, stop }: Attempt): Promise<void> {
  while (await sleep(systemClock, DISK_POLL_MS, stop.signal))
    await requireRoom(disk, 0, thresholds).catch((error: unknown) => stop.abort(error))
}

async function stopAtTimeout({ test, stop }: Attempt): Promise<void> {
  const seconds = test.status?.timeoutSeconds ?? DEFAULT_COMMAND_TIMEOUT_SECONDS
  if (await sleep(systemClock, seconds * 1_000, stop.signal))
    stop.abort(new Error(`the command timed out after ${seconds} s; raise --timeout or restoreTest.timeoutSeconds`))
}

function toResult({ exitCode, output: fullOutput }: CommandOutcome, signal: AbortSignal): RestoreTestStatus {
  const output = fullOutput.slice(-MAX_OUTPUT_CHARS)
  if (exitCode === undefined)
    return { phase: 'Failed', message: errorMessage(signal.reason ?? 'the command was killed'), output }
  if (exitCode === 0) return { phase: 'Completed', message: '', exitCode, output }
  return { phase: 'Failed', message: `the command exited with code ${exitCode}`, exitCode, output }
}
