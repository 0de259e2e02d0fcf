/**
 * `check-libraries.mjs DIR DEPENDS`: fails if the Node.js, a library or a native addon in DIR needs a shared library
 * that is neither in DIR/lib nor provided by DEPENDS, the package's Depends field.
 */
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { neededLibraries } from './elf.mjs'

/** The libraries that a Debian package brings, itself or through its dependencies. */
const PROVIDED_LIBRARIES = {
  libc6: [
    'ld-linux-aarch64.so.1',
    'ld-linux-x86-64.so.2',
    'libc.so.6',
    'libdl.so.2',
    'libm.so.6',
    'libpthread.so.0',
    'libresolv.so.2',
    'librt.so.1',
    'libutil.so.1',
  ],
  'libstdc++6': ['libgcc_s.so.1', 'libstdc++.so.6'],
}

function librariesOf(dependency) {
  const [name] = dependency.split(' ')
  const nodeAbi = /^libnode(\d+)$/.exec(name)?.[1]
  if (nodeAbi !== undefined) return [`libnode.so.${nodeAbi}`]
  return PROVIDED_LIBRARIES[name] ?? []
}

function isNativeCode(path) {
  return path === 'node' || path.startsWith('lib/') || path.endsWith('.node')
}

const [directory, depends] = process.argv.slice(2)
const declared = new Set(depends.split(', ').flatMap(librariesOf))

for (const path of readdirSync(directory, { recursive: true }).filter(isNativeCode)) {
  for (const library of neededLibraries(join(directory, path))) {
    if (declared.has(library) || existsSync(join(directory, 'lib', library))) continue
    const remedy = path.endsWith('.node')
      ? 'run "npm ci" to restore the prebuilt addon'
      : 'pass a Node.js from nodejs.org or conda-forge with --node'
    console.error(`error: ${path} needs ${library}, which the package neither includes nor depends on; ${remedy}`)
    process.exitCode = 1
  }
}
