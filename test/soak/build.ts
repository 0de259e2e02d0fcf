/** Gives a run its own copy of the product, which a rebuild of the checkout cannot change. */
import { cp, mkdir, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { runOrThrow } from '../../lib/os/command.ts'
import type { Patch } from './controls.ts'

const ROOT = resolve(import.meta.dirname, '../..')
const INSTALLED = ['dist', 'prebuilds', 'manifests']
const SOURCES = ['api-server', 'bin', 'controllers', 'crds', 'lib', 'node-agent', 'package.json', 'tsconfig.json']
const BUILD_TIMEOUT_MS = 300_000

/** With patches, builds from a patched copy of the source. */
export async function copyProduct(directory: string, patches: readonly Patch[]): Promise<void> {
  await mkdir(directory)
  const names = patches.length === 0 ? INSTALLED : [...SOURCES, 'manifests']
  for (const name of names) await cp(join(ROOT, name), join(directory, name), { recursive: true })
  if (patches.length === 0) return
  for (const { file, after, insert } of patches) {
    const parts = (await readFile(join(directory, file), 'utf8')).split(after)
    if (parts.length !== 2) throw new Error(`${file} must contain "${after}" once: update test/soak/controls.ts`)
    await writeFile(join(directory, file), parts.join(after + insert))
  }
  await symlink(join(ROOT, 'node_modules'), join(directory, 'node_modules'))
  await runOrThrow(process.execPath, ['bin/scripts/build.mjs'], { cwd: directory, timeoutMs: BUILD_TIMEOUT_MS })
  await rm(join(directory, 'node_modules'))
}
