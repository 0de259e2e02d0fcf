/** Decides whether a persistent volume's data is on this machine, for pods, reports, backups and transfers alike. */

import { join } from 'node:path'
import type { PersistentVolume } from '../../../crds/kubernetes/index.ts'
import { directoryMachine } from '../../../crds/machine/volume-directories.ts'
import { isBlank, readBirthTime } from '../../data-copies/contents.ts'
import { findDiskProblem, findUnmountedDisk, recordDisk } from '../../data-copies/disks.ts'
import { statIfExists } from './host-path.ts'
import { readVolumeRecord, type VolumeRecords } from './records.ts'
import { requireResponsive } from './responsive.ts'
import { hasUserPath, identifyPath, recordUserPath, userPathRecord } from './user-paths.ts'

type Volume = Readonly<PersistentVolume>

interface Host {
  readonly dataDir: string
  readonly machineName: string
}

export function volumesRoot(dataDir: string): string {
  return join(dataDir, 'agent', 'volumes')
}

/** Of a provisioned, `local` or `hostPath` volume. */
export function volumePath({ metadata, spec }: Volume, dataDir: string): string {
  return (spec.hostPath ?? spec.local)?.path ?? join(volumesRoot(dataDir), metadata.name)
}

export interface MissingData {
  /** For the record of the copy. Its readers know which backups and other copies can replace the data. */
  readonly cause: string
  /** Also names the volume and the remedy. */
  readonly message: string
  /** The data may return with its disk. */
  readonly isDiskAbsent?: true
}

/** Why the volume's data is unavailable, with the remedy. */
export async function findMissingData(volume: Volume, host: Host): Promise<string | undefined> {
  await requireResponsive(volumePath(volume, host.dataDir))
  return (await checkPresence(volume, host))?.message
}

/** A hostPath that its pod may create is not missing. */
async function checkPresence(volume: Volume, host: Host): Promise<MissingData | undefined> {
  const { metadata, spec } = volume
  const path = volumePath(volume, host.dataDir)
  const summary = `the directory of volume ${metadata.name} is missing on machine ${host.machineName}`
  const isProvisioned = directoryMachine(volume) !== undefined
  const diskProblem = await (isProvisioned ? findUnmountedDisk(path, host) : findDiskProblem(path, host))
  if (diskProblem) return { cause: diskProblem, message: `${summary}: ${diskProblem}`, isDiskAbsent: true }
  const isPresent = await (isProvisioned
    ? hasDirectory(metadata.name, host.dataDir)
    : hasUserPath(volume, path, host.dataDir))
  if (isPresent) return undefined
  const claim = `pvc/${spec.claimRef?.namespace}/${spec.claimRef?.name}`
  const advice = isProvisioned ? `Restore ${path}` : `Mount the disk of ${path}, restore it`
  const message =
    `${summary}. ${advice} from a backup (flotilla volume restore ${claim}), ` +
    `or, to continue with an empty volume, run: flotilla volume reset ${claim}`
  const record = userPathRecord(volume, host.dataDir).path
  const isRecorded = (await statIfExists(record)) !== undefined
  const alternative = isRecorded ? `. To accept an empty directory at that path, run on that machine: rm ${record}` : ''
  const state = (await statIfExists(path)) ? 'was replaced' : 'does not exist'
  return { cause: `${path} ${state} on ${host.machineName}`, message: message + alternative }
}

/** Like `findMissingData`, and records the disk and the directory of a volume that is present. */
export async function inspectVolume(
  volume: Volume,
  records: VolumeRecords,
  host: Host,
): Promise<MissingData | undefined> {
  const path = volumePath(volume, host.dataDir)
  await requireResponsive(path)
  // Read first, so that a directory that is recreated after the check is not recorded.
  const identity = await identifyPath(path)
  const problem = await checkPresence(volume, host)
  if (problem || identity === undefined) return problem
  await recordDisk(path, host)
  if (directoryMachine(volume) === undefined) await recordUserPath(volume, path, identity, host.dataDir)
  else await records.amend(volume.metadata.name, { birthTime: identity.birthTime })
  return undefined
}

/** Whether a provisioned volume has its original directory, or another one into which the user has put files. */
export async function hasDirectory(name: string, dataDir: string): Promise<boolean> {
  const path = join(volumesRoot(dataDir), name)
  const actual = await readBirthTime(path)
  if (actual === undefined) return false
  const expected = (await readVolumeRecord(dataDir, name))?.birthTime ?? actual
  return actual === expected || !(await isBlank(path))
}
