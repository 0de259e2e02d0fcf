/** Failing disks built from a tmpfs and a loop device. Requires root but not device-mapper. */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { runProcess } from '../processes/process.ts'
import { tempDir } from '../temp-dir.ts'
import { until } from '../until.ts'

async function must(...argv: string[]): Promise<void> {
  const { code, stderr } = await runProcess(argv)
  if (code !== 0) throw new Error(`${argv.join(' ')}: ${stderr}`)
}

/** Retries, because loop devices and killed processes release their files with a delay. */
function unmount(directory: string): Promise<unknown> {
  return until(() => must('umount', directory).then(() => true), { what: `umount ${directory}` })
}

export interface SmallDisk extends AsyncDisposable {
  readonly directory: string
  /** Fills or frees all remaining space. */
  fill(): void
  free(): void
  resize(mebibytes: number): Promise<void>
}

/** Fills by the largest pieces that still fit. */
function ballastIn(directory: string) {
  const files: string[] = []
  const add = (bytes: number) => {
    const file = join(directory, `ballast-${files.length}`)
    files.push(file)
    writeFileSync(file, Buffer.alloc(bytes, 'b'))
  }
  return {
    fill() {
      for (let bytes = 1024 * 1024; bytes >= 4096; bytes /= 4) {
        try {
          for (;;) add(bytes)
        } catch (error) {
          if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error
        }
      }
    },
    free() {
      for (const file of files.splice(0)) rmSync(file, { force: true })
    },
  }
}

export async function smallTmpfs(mebibytes: number): Promise<SmallDisk> {
  const directory = tempDir()
  await must('mount', '-t', 'tmpfs', '-o', `size=${mebibytes}m`, 'tmpfs', directory)
  return {
    directory,
    ...ballastIn(directory),
    resize: (size) => must('mount', '-o', `remount,size=${size}m`, directory),
    [Symbol.asyncDispose]: async () => void (await unmount(directory)),
  }
}

export interface FailingDisk extends AsyncDisposable {
  readonly directory: string
  /** Makes syncs of new blocks fail with an I/O error. */
  fail(): void
  repair(): void
  /** Makes the file system read-only even while files are open, as ext4 does after an error. */
  turnReadOnly(): Promise<void>
  /** Remounts the disk, discarding unsynced data as a reboot would. */
  remount(): Promise<void>
}

/**
 * ext4 on a loop device backed by a sparse file in a tmpfs, so writes fail when the tmpfs is full. It has no journal,
 * so that the sync reports the error and the disk stays writable.
 */
export async function failingDisk(): Promise<FailingDisk> {
  const below = await smallTmpfs(96)
  const [image, directory] = [join(below.directory, 'disk'), join(below.directory, 'mounted')]
  mkdirSync(directory)
  await must('truncate', '-s', '512M', image)
  await must('mkfs.ext4', '-q', '-F', '-O', '^has_journal', '-E', 'lazy_itable_init=0', image)
  const mount = () => must('mount', '-o', 'loop,errors=continue', image, directory)
  await mount()
  return {
    directory,
    fail: () => below.fill(),
    repair: () => below.free(),
    turnReadOnly: () => must('mount', '-o', 'remount,abort', directory),
    async remount() {
      await unmount(directory)
      await mount()
    },
    async [Symbol.asyncDispose]() {
      await unmount(directory)
      await below[Symbol.asyncDispose]()
    },
  }
}
