/** `node:fs`, on the disk of the running process. */
import { fileError } from '../runtime/disk.ts'
import { kernel } from '../runtime/kernel.ts'

export function existsSync(path: string): boolean {
  return kernel.current.disk.find(path) !== undefined
}

export function readFileSync(path: string, encoding?: unknown): string | Buffer {
  const { content } = kernel.current.disk.get(path)
  return encoding ? content : Buffer.from(content)
}

/** The server reads the age of its own program, which is on no simulated disk, to recognize a clock that is behind. */
export function statSync(path: string): { readonly mtimeMs: number } {
  return { mtimeMs: path === import.meta.filename ? 0 : kernel.current.disk.get(path).modifiedMs }
}

/** Models a host with no inotify watch left, so the invariants must hold with the periodic checks alone. */
export function watch(path: string): never {
  throw fileError('ENOSPC', path)
}
