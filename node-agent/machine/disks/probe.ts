/** Checks that a file system accepts writes, without writing to a healthy one; see docs/design/machine-faults.md. */
import { constants, open, realpath, rmdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { DiskFailureReason } from '../../../crds/machine/machine-faults.ts'
import { classifyDiskError } from '../../../lib/os/disk-errors.ts'
import { findMountPoint, type Mount } from '../../../lib/os/mount-points.ts'

export interface DiskTarget {
  /** A directory. It is healthy if it does not exist. */
  readonly path: string
  /** Whether the whole machine depends on it. */
  readonly isRequired: boolean
  /** Whether it stores only containers and images. */
  readonly isDockerOnly?: boolean
  /** A mount that was never seen writable is then taken to be read-only on purpose. */
  readonly mayBeReadOnly: boolean
  /** A file to read instead of the block device, which not every agent can open. */
  readonly sampleFile?: string
}

/** Calls `onProgress` between its system calls. Never rejects, but does not settle while the disk hangs. */
export type DiskProbe = (mounts: readonly Mount[], onProgress: () => void) => Promise<DiskFailureReason | undefined>

export const BLOCK_BYTES = 4_096
const ABSENT_NAME = '.flotilla-disk-check'
const O_TMPFILE = 0o20000000 | constants.O_DIRECTORY

declare const WebAssembly: { Memory: new (pages: { initial: number }) => { buffer: ArrayBuffer } }
let alignedBlock: Uint8Array | undefined

export function createDiskProbe(target: DiskTarget): DiskProbe {
  let isWritableExpected = !target.mayBeReadOnly
  const probe: DiskProbe = async (mounts, onProgress) => {
    const directory = await realpath(target.path).finally(onProgress)
    const mount = findMount(directory, mounts)
    isWritableExpected ||= !mount?.isReadOnly
    if (!isWritableExpected) return undefined

    const sample = target.sampleFile ?? (mount?.source.startsWith('/dev/') ? mount.source : undefined)
    const attempt = (call: Promise<void>) => call.then(() => undefined, classifyDiskError).finally(onProgress)
    const suspicion =
      classifyOptions(mount?.superOptions ?? []) ??
      // The kernel acquires write access to the file system before it looks up the name.
      (await attempt(rmdir(join(directory, ABSENT_NAME)))) ??
      (sample === undefined ? undefined : await attempt(readUncached(sample)))
    return suspicion && confirm(suspicion, directory)
  }
  return (mounts, onProgress) => probe(mounts, onProgress).catch(classifyDiskError)
}

export function findMount(path: string, mounts: readonly Mount[]): Mount | undefined {
  const mountPoints = mounts.map(({ mountPoint }) => mountPoint)
  const innermost = findMountPoint(path, mountPoints)
  return mounts.findLast(({ mountPoint }) => mountPoint === innermost)
}

/** Recent versions of ext4 stop writing without changing the mount's flags. */
function classifyOptions(superOptions: readonly string[]): DiskFailureReason | undefined {
  if (superOptions.includes('shutdown')) return 'IOError'
  return superOptions.includes('emergency_ro') ? 'ReadOnly' : undefined
}

async function readUncached(path: string): Promise<void> {
  // O_DIRECT requires aligned memory, which a Buffer does not guarantee.
  alignedBlock ??= new Uint8Array(new WebAssembly.Memory({ initial: 1 }).buffer, 0, BLOCK_BYTES)
  const file = await open(path, constants.O_RDONLY | constants.O_DIRECT | constants.O_NOATIME)
  try {
    await file.read(alignedBlock, 0, BLOCK_BYTES, 0)
  } finally {
    await file.close()
  }
}

/** Only a successful write clears the suspicion. The file has no name, so nothing is left among the user's data. */
async function confirm(suspicion: DiskFailureReason, directory: string): Promise<DiskFailureReason | undefined> {
  try {
    const file = await open(directory, O_TMPFILE | constants.O_WRONLY | constants.O_SYNC, 0o600)
    await file.write(Buffer.alloc(BLOCK_BYTES)).finally(() => file.close())
    return undefined
  } catch (error) {
    return classifyDiskError(error) ?? suspicion
  }
}
