import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

/** The runner gives each worker its own directory, so that even a killed file leaves nothing behind. */
export const TEMP_ROOT = process.env.FLOTILLA_TEST_TMP ?? tmpdir()
const created: string[] = []

/** Mount points at or below `dir`, innermost last. */
export function mountsBelow(dir: string): string[] {
  return readFileSync('/proc/self/mountinfo', 'utf8')
    .split('\n')
    .map((line) => line.split(' ')[4] ?? '')
    .filter((mount) => mount === dir || mount.startsWith(`${dir}/`))
}

/**
 * Removes a directory tree. Throws if anything is mounted inside, because deleting through a bind mount would delete
 * the mount's source.
 */
export function removeTree(dir: string): void {
  const mounts = mountsBelow(dir)
  if (mounts.length > 0) throw new Error(`not removing ${dir}: still mounted: ${mounts.join(', ')}`)
  rmSync(dir, { recursive: true, force: true, maxRetries: 3 })
}

/** Runs at the end of the test file, unless a test calls it earlier. */
export function removeTempDirs(): void {
  for (const dir of created.splice(0)) {
    try {
      removeTree(dir)
    } catch (error) {
      console.error(String(error))
      process.exitCode = 1
    }
  }
}

/** Creates an empty directory with a path short enough for sockets. It is removed at the end of the test file. */
export function tempDir(): string {
  if (created.length === 0) process.off('exit', removeTempDirs).once('exit', removeTempDirs)
  const dir = mkdtempSync(join(TEMP_ROOT, 'fl-'))
  created.push(dir)
  return dir
}
