/** A file system of a given type on a loop device. Requires root. */
import { mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { runOrThrow } from '../../lib/os/command.ts'
import { tempDir } from './temp-dir.ts'
import { until } from './until.ts'

export interface LoopDisk extends AsyncDisposable {
  readonly directory: string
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
    async [Symbol.asyncDispose]() {
      await until(() => runOrThrow('umount', [directory], SLOW).then(() => true), { what: 'the unmount', ...SLOW })
      rmSync(image)
    },
  }
}
