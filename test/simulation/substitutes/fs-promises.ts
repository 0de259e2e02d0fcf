/** `node:fs/promises`, on the disk of the running process. Owners and modes are not stored. */
import { resolve } from 'node:path'
import { type Disk, fileError } from '../runtime/disk.ts'
import { elapse, kernel } from '../runtime/kernel.ts'
import { existsSync, readFileSync } from './fs.ts'

/** A write takes time, so other events and crashes can come between two of them. */
async function modify<T>(change: (disk: Disk) => T): Promise<T> {
  await elapse(1)
  return change(kernel.current.disk)
}

export async function access(path: string): Promise<void> {
  kernel.current.disk.get(path)
}

export async function readFile(path: string, encoding?: unknown): Promise<string | Buffer> {
  return readFileSync(path, encoding)
}

export async function readdir(path: string): Promise<string[]> {
  return [...kernel.current.disk.list(path).keys()]
}

export async function opendir(path: string): Promise<{ readonly name: string }[]> {
  const names = await readdir(path)
  return names.map((name) => ({ name }))
}

export async function realpath(path: string): Promise<string> {
  await access(path)
  return resolve(path)
}

export async function readlink(path: string): Promise<never> {
  throw fileError(existsSync(path) ? 'EINVAL' : 'ENOENT', path)
}

export async function stat(path: string): Promise<object> {
  const { number, birthMs, modifiedMs, content, entries } = kernel.current.disk.get(path)
  return {
    dev: 1,
    ino: number,
    size: content.length,
    mtimeMs: modifiedMs,
    birthtimeMs: birthMs,
    birthtimeNs: BigInt(birthMs) * 1_000_000n + BigInt(number),
    isDirectory: () => entries !== undefined,
    isFile: () => entries === undefined,
    isSymbolicLink: () => false,
  }
}

export async function statfs(): Promise<object> {
  return { bsize: 4_096, blocks: 2 ** 26, bavail: 2 ** 25 }
}

export function mkdir(path: string): Promise<string | undefined> {
  return modify((disk) => disk.createDirectory(path))
}

export function writeFile(path: string, content: string | Uint8Array): Promise<void> {
  return modify((disk) => disk.write(path, Buffer.from(content).toString()))
}

export function rename(from: string, to: string): Promise<void> {
  return modify((disk) => {
    disk.rename(from, to)
    disk.onChange?.(`rename ${from} to ${to}`)
  })
}

export function rm(path: string, options?: { readonly force?: boolean }): Promise<void> {
  return modify((disk) => {
    if (disk.find(path) === undefined) {
      if (options?.force) return
      throw fileError('ENOENT', path)
    }
    disk.remove(path)
    disk.onChange?.(`remove ${path}`)
  })
}

export async function open(path: string, flags = 'r'): Promise<object> {
  await (flags === 'r' ? access(path) : writeFile(path, ''))
  const succeed = (): Promise<void> => Promise.resolve()
  return { writeFile: (content: string) => writeFile(path, content), chmod: succeed, sync: succeed, close: succeed }
}

export const chmod = access
export const lstat = stat
export const unlink = rm
