/** A file system of a given type on a loop device. Requires root. */
import { mkdirSync, renameSync, rmSync } from 'node:fs'
import { open, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { runOrThrow } from '../../../lib/os/command.ts'
import { tempDir } from '../temp-dir.ts'
import { until } from '../until.ts'

export interface LoopDisk extends AsyncDisposable {
  readonly directory: string
  readonly image: string
}

export interface CuttableDisk extends AsyncDisposable {
  readonly directory: string
  /** Discards all unflushed writes, and mounts the disk again. `stopWriter` runs in between, to close its files. */
  cutPower(stopWriter?: () => Promise<unknown>): Promise<void>
}

const SLOW = { timeoutMs: 120_000 }

export async function mountLoopDisk(
  type: 'ext4' | 'xfs' | 'btrfs',
  mebibytes: number,
  mountPoint?: string,
): Promise<LoopDisk> {
  const parent = tempDir()
  const image = join(parent, 'image')
  const directory = mountPoint ?? join(parent, 'disk')
  mkdirSync(directory, { recursive: true })
  await runOrThrow('truncate', ['--size', `${mebibytes}M`, image])
  await runOrThrow(`mkfs.${type}`, ['-q', image], SLOW)
  await runOrThrow('mount', ['-o', 'loop', image, directory], SLOW)
  return {
    directory,
    image,
    async [Symbol.asyncDispose]() {
      await unmount(directory)
      rmSync(image)
    },
  }
}

async function unmount(directory: string): Promise<void> {
  await until(() => runOrThrow('umount', [directory], SLOW).then(() => true), { what: 'the unmount', ...SLOW })
}

/** An ext4 that writes only what is flushed: it has no periodic commit, and no implicit flush before a rename. */
export async function mountCuttableDisk(): Promise<CuttableDisk> {
  const options = 'commit=600,noauto_da_alloc'
  const disk = await mountLoopDisk('ext4', 64)
  const { directory, image } = disk
  await runOrThrow('mount', ['-o', `remount,${options}`, directory], SLOW)
  return {
    ...disk,
    async cutPower(stopWriter) {
      await shutDown(disk)
      await stopWriter?.()
      await unmount(directory)
      // A new file also gets a new loop device. Another test's mount namespace may keep the old mount alive.
      await runOrThrow('cp', ['--sparse=always', image, `${image}.cut`], SLOW)
      renameSync(`${image}.cut`, image)
      await runOrThrow('mount', ['-o', `loop,${options}`, image, directory], SLOW)
    },
  }
}

/** Acts on a descriptor that is known to belong to the image, so that it cannot reach another file system. */
async function shutDown({ directory, image }: LoopDisk): Promise<void> {
  const device = await runOrThrow('losetup', ['--noheadings', '--output', 'NAME', '--associated', image], SLOW)
  await using handle = await open(directory)
  if ((await handle.stat()).dev !== (await stat(device.trim())).rdev) throw new Error(`${directory} is not on ${image}`)
  // Without -f, neither the data nor the journal is flushed.
  await runOrThrow('xfs_io', ['-x', '-r', '-c', 'shutdown', `/proc/${process.pid}/fd/${handle.fd}`], SLOW)
}
