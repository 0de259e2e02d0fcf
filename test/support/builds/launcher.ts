/** Gives a build the launcher, the snapshot and the code caches of the package, without building one. */
import { cpSync, existsSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { runProcess } from '../processes/process.ts'
import { tempDir } from '../temp-dir.ts'

const ADD_LAUNCHER = join(import.meta.dirname, '../../../bin/scripts/add-launcher.sh')

/** Returns the path of a `flotilla` command that runs a copy of `dist` on the executable `node`. */
export async function createLauncher(dist: string, node = process.execPath): Promise<string> {
  const directory = tempDir()
  const isPackaged = (path: string): boolean => !/\.(?:map|cache)$/.test(path) && path !== join(dist, 'package')
  cpSync(dist, join(directory, 'dist'), { recursive: true, filter: isPackaged })
  symlinkSync(node, join(directory, 'node'))
  // Releases up to 0.4.0 have no snapshot.
  const flags = existsSync(join(dist, 'snapshot.js')) ? [] : ['--no-precompile']
  const { code, stderr } = await runProcess(['bash', ADD_LAUNCHER, directory, ...flags], { timeoutMs: 120_000 })
  if (code !== 0) throw new Error(`add-launcher.sh failed: ${stderr}`)
  return join(directory, 'flotilla')
}
