/**
 * Fills a staging directory from another machine or from a backup, and renames it into place once it is complete and
 * durable. Every step can be repeated after a crash.
 */
import { mkdir, rename } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { STATE_ROOT } from '../../crds/backup/state-directories.ts'
import { newVolumeName } from '../../crds/machine/volume-transfer.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { isRunning } from '../../lib/agent-api/observed-unit.ts'
import { runOrThrow, waitFor } from '../../lib/os/command.ts'
import { syncDirectory } from '../../lib/os/durable-file.ts'
import { listIfExists } from '../../lib/os/files.ts'
import { statIfExists } from '../pods/volumes/host-path.ts'
import { copyVolume } from './move.ts'
import { restoreBackup } from './restore.ts'
import { type ReceiverOptions, type Work, withRetries } from './work.ts'

const FLUSH_TIMEOUT_MS = 1_800_000
const STOP_TIMEOUT_MS = 600_000

/** Each is on the file system of its destinations. */
export function stagingRoots({ dataDir, machineName }: ReceiverOptions) {
  return {
    claim: join(dataDir, 'agent', 'volumes', '.transfers'),
    unit: join(STATE_ROOT, `.flotilla-restores-${machineName}`),
  }
}

/** Does the work of the transfer's phase, Copying or Finishing. May resolve with a note for the user. */
export async function receive(work: Work): Promise<string | undefined> {
  const { spec, status } = work.transfer
  const [name, roots] = [newVolumeName(work.transfer), stagingRoots(work)]
  const isFinal = status?.phase === 'Finishing'
  const staging = join(spec.unitName ? roots.unit : roots.claim, name)
  const [data, destination] = [join(staging, 'data'), join(dirname(roots.claim), name)]
  if (spec.unitName && isFinal) return replaceStateDirectories(data, work)
  if (await statIfExists(destination)) return undefined
  await mkdir(staging, { recursive: true, mode: 0o700 })
  if (spec.backupName === undefined) await copyVolume(data, isFinal, work)
  else if (!(await statIfExists(data))) await restoreBackup(staging, data, work)
  await runOrThrow('sync', ['--file-system', staging], { timeoutMs: FLUSH_TIMEOUT_MS, signal: work.signal })
  if (!isFinal) return undefined
  await rename(data, destination)
  await syncDirectory(dirname(destination))
  return undefined
}

async function replaceStateDirectories(data: string, work: Work): Promise<string> {
  const { client, driver, transfer, machineName, signal } = work
  const { metadata, spec } = await withRetries(work, () => client.get(Unit, transfer.spec.unitName ?? '', { signal }))
  const name = spec.unitName ?? metadata.name
  const suffix = `.replaced-${transfer.metadata.uid?.slice(0, 8)}`
  const isStopped = async () => !isRunning((await driver.observe([name])).get(name)) || undefined
  try {
    for (const entry of await listIfExists(data)) {
      const destination = decodeURIComponent(entry)
      await driver.stop([name])
      await waitFor(isStopped, { timeoutMs: STOP_TIMEOUT_MS, everyMs: 100, what: `stopping ${name}`, signal })
      // After a crash between the renames, the unit may have created the directory again.
      const kept = (await statIfExists(destination + suffix)) ? `${suffix}-${Date.now()}` : suffix
      if (await statIfExists(destination)) await rename(destination, destination + kept)
      await mkdir(dirname(destination), { recursive: true })
      await rename(join(data, entry), destination)
      await syncDirectory(dirname(destination))
    }
  } finally {
    if (spec.desiredState === 'launched') await driver.start([name])
  }
  return `the replaced data is kept on ${machineName}, beside each state directory, with the suffix ${suffix}`
}
