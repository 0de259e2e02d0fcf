/** Lists the directories whose disks the agent checks. */
import { randomBytes } from 'node:crypto'
import { access, mkdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { Copy } from '../../../lib/domain/data-copies/copies.ts'
import { writeDurable } from '../../../lib/os/durable-file.ts'
import type { Mount } from '../../../lib/os/mount-points.ts'
import { listRecordedMountPoints } from '../../data-copies/disks.ts'
import type { DockerDirectories } from '../../pods/docker-directories.ts'
import { BLOCK_BYTES, type DiskTarget, findMount } from './probe.ts'

export interface DiskUsers {
  readonly dataDir: string
  /** Whether Units keep their state in /var/lib. */
  readonly hasSystemUnits: boolean
  readonly dockerDirectories: () => DockerDirectories
  readonly listCopies: () => readonly Copy[]
}

function samplePath(dataDir: string): string {
  return join(dataDir, 'agent', 'disk-check')
}

/** Writes only once. The content is random, because a file system may store zeros without a block. */
export async function ensureSampleFile(dataDir: string): Promise<void> {
  const file = samplePath(dataDir)
  await access(file).catch(async () => {
    await mkdir(dirname(file), { recursive: true, mode: 0o700 })
    await writeDurable(file, randomBytes(BLOCK_BYTES).toString('base64'), 0o600)
  })
}

/** The data directory comes first. */
export function listRequiredTargets({ dataDir, hasSystemUnits, dockerDirectories }: DiskUsers): DiskTarget[] {
  const { data, images } = dockerDirectories()
  const hostPaths = new Set([...(hasSystemUnits ? ['/var/lib'] : []), data, images])
  return [
    { path: dataDir, isRequired: true, mayBeReadOnly: false, sampleFile: samplePath(dataDir) },
    { path: join(dataDir, 'agent', 'volumes'), isRequired: true, mayBeReadOnly: false },
    ...[...hostPaths].map((path) => ({
      path,
      isRequired: true,
      mayBeReadOnly: true,
      isDockerOnly: path !== '/var/lib',
    })),
  ]
}

/** The mount points of the local disks that store volumes or the state of Units. */
export async function listVolumeTargets(users: DiskUsers, mounts: readonly Mount[]): Promise<DiskTarget[]> {
  const recorded = await listRecordedMountPoints(users)
  const current = users.listCopies().filter(({ status }) => status?.role === 'Current')
  const paths = [...recorded, ...current.flatMap(({ status }) => status?.report?.paths ?? [])]
  const disks = new Set(paths.flatMap((path) => findMount(path, mounts) ?? []))
  return [...disks]
    .filter(({ source, type }) => source.startsWith('/dev/') || type === 'zfs')
    .map(({ mountPoint }) => ({ path: mountPoint, isRequired: false, mayBeReadOnly: true }))
}
