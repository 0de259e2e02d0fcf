import { readdirSync } from 'node:fs'
import { join } from 'node:path'
// Not loaded lazily: Ctrl-C also stops the compiler that tsx would need for that.
import { removeLeftovers } from '../../bin/lab/cleanup.ts'

function listDirectories(directory: string): string[] {
  const entries = readdirSync(directory, { withFileTypes: true })
  return entries.filter((entry) => entry.isDirectory()).map(({ name }) => join(directory, name))
}

/** Every lab has a directory in /run with a name of this form. */
function anyLabRuns(): boolean {
  return readdirSync('/run').some((name) => /^fl[0-9a-f]{6}$/.test(name))
}

/**
 * Removes the namespaces, interfaces and cgroups of labs whose data is at most two levels below `directory`. Call it
 * before deleting `directory`, because only the data directory identifies a lab's resources. Returns the failures.
 */
export async function removeLabResidue(directory: string): Promise<string[]> {
  if (process.getuid?.() !== 0 || !anyLabRuns()) return []
  const near = listDirectories(directory)
  const failures: string[] = []
  for (const dataDir of [...near, ...near.flatMap(listDirectories)]) {
    await removeLeftovers(dataDir).catch((error: unknown) => failures.push(`lab of ${dataDir}: ${error}`))
  }
  return failures
}
