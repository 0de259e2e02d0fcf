/** Finds the file system on which a path is stored. */
import { readFile } from 'node:fs/promises'

/** The mount points that this process sees. */
export async function listMountPoints(): Promise<string[]> {
  const lines = (await readFile('/proc/self/mountinfo', 'utf8')).split('\n')
  const escaped = lines.flatMap((line) => line.split(' ')[4] ?? [])
  const decode = (_: string, octal: string): string => String.fromCharCode(Number.parseInt(octal, 8))
  return escaped.map((path) => path.replace(/\\([0-7]{3})/g, decode))
}

/** The innermost mount point that contains `path`, which must have no symbolic links. */
export function findMountPoint(path: string, mountPoints: readonly string[]): string {
  const enclosing = mountPoints.filter((mountPoint) => `${path}/`.startsWith(`${mountPoint}/`))
  return enclosing.sort((a, b) => b.length - a.length)[0] ?? '/'
}
