/** Reads files that may be absent. */
import { readFileSync } from 'node:fs'
import { readdir, readFile } from 'node:fs/promises'
import { ignoreErrno } from '../util/errors.ts'

export function readTextIfExists(path: string): Promise<string | undefined> {
  return readFile(path, 'utf8').catch(ignoreErrno('ENOENT'))
}

/** The names in a directory; none if it does not exist. */
export async function listIfExists(directory: string): Promise<string[]> {
  return (await readdir(directory).catch(ignoreErrno('ENOENT'))) ?? []
}

/** Returns '' for a file that is missing or unreadable, such as one in /proc of a process that has exited. */
export function readTextOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return ''
  }
}

/** Seconds with nine decimal places, as GNU's `stat --format %.9W` prints them. */
export function formatBirthTime(birthTimeNs: bigint): string {
  const digits = String(birthTimeNs).padStart(10, '0')
  return `${digits.slice(0, -9)}.${digits.slice(-9)}`
}
