import { rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { run, runOrThrow } from '../../../lib/os/command.ts'
import { tempDir } from '../temp-dir.ts'

const ROOT = join(import.meta.dirname, '../../..')
const OPTIONS = { cwd: ROOT, timeoutMs: 300_000 }

/** Extracts a commit of this repository into a temporary directory, which shares the installed packages. */
export async function extractCommit(commit: string): Promise<string> {
  const found = await run('git', ['rev-parse', '--verify', '--end-of-options', `${commit}^{commit}`], OPTIONS)
  if (found.code !== 0) throw new Error(`this clone has no commit "${commit}"; check the name, or run "git fetch"`)
  const tree = tempDir()
  const archive = join(tree, 'source.tar')
  await runOrThrow('git', ['archive', '--output', archive, found.stdout.trim()], OPTIONS)
  await runOrThrow('tar', ['-x', '-f', archive, '-C', tree], OPTIONS)
  rmSync(archive)
  symlinkSync(join(ROOT, 'node_modules'), join(tree, 'node_modules'))
  return tree
}
