import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Bind } from '../../../bin/lab/index.ts'

/** The mounts that provide the current Node.js at `target`, with the private libraries of a conda-forge build. */
export function listNodeBinds(target: string): Bind[] {
  const executable = { source: process.execPath, target }
  const libraries = { source: join(process.execPath, '../../lib'), target: join(target, '../lib') }
  const hasPrivateLibraries = existsSync(join(libraries.source, `libnode.so.${process.versions.modules}`))
  return hasPrivateLibraries ? [executable, libraries] : [executable]
}
