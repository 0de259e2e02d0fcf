/**
 * Bundles the CLI into dist/: one entry point, with lazily loaded modules in separate chunks.
 *
 * The bundle runs without node_modules. Isolated machines see only dist/ (mounted at /opt/flotilla), so it must contain
 * everything that an agent needs. lmdb's native addon, which only the API server uses, is stored in prebuilds/ next to
 * dist/, where lmdb searches for it.
 */
import { execFileSync } from 'node:child_process'
import {
  cpSync,
  existsSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { build } from 'esbuild'
import { buildPage } from '../console/build.mjs'
import { buildPrecompiled } from './build-precompiled.mjs'
import { omitUnused } from './omit-unused.mjs'

const root = resolve(import.meta.dirname, '../..')
const entry = join(root, 'bin/flotilla.ts')
const out = join(root, 'dist')
const startMs = performance.now()
const startedAt = new Date()

/** CommonJS packages call require(), which an ES module does not have. */
const REQUIRE = `import { createRequire as flotillaCreateRequire } from 'node:module';
const require = flotillaCreateRequire(import.meta.url);`

/** Optional dependencies that are not installed: dbus-next's X11 client, and a native helper of lmdb's encoder. */
const EXTERNAL = ['x11', 'msgpackr-extract']

/** The license notices that must be distributed with the bundled packages. */
const LICENCES = 'packages.LEGAL.txt'

function bannerOf(source) {
  // esbuild keeps the entry point's shebang and puts the banner after it.
  return source.startsWith('#!') ? REQUIRE : `#!/usr/bin/env node\n${REQUIRE}`
}

/** Chunk names contain a hash, so a build does not overwrite the chunks of earlier builds. */
function removeStale(written) {
  const kept = new Set([...written.map((path) => basename(path)), 'package.json', LICENCES, 'package', 'console'])
  for (const name of readdirSync(out)) if (!kept.has(name)) rmSync(join(out, name), { recursive: true })
}

/** Copies the Node.js 20 build and the Node-API build (for later versions) for this architecture and C library. */
function copyStoreAddon() {
  const system = `linux-${process.arch}`
  const libc = process.report.getReport().header.glibcVersionRuntime ? 'glibc' : 'musl'
  const prebuilds = join(root, 'prebuilds')
  rmSync(prebuilds, { recursive: true, force: true })
  for (const version of ['abi115', 'napi']) {
    const file = `node.${version}.${libc}.node`
    const from = join(root, 'node_modules/@lmdb', `lmdb-${system}`, file)
    if (existsSync(from)) cpSync(from, join(prebuilds, system, file))
  }
}

const IS_LICENCE = /^(?:licen[cs]e|copying|copyright|notice)\b/i

/** The license texts of every bundled package, and of the libraries in lmdb's addon. */
function licencesOf(inputs) {
  const packages = inputs.flatMap((path) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? [])
  const inAddon = ['lmdb/libraries/liblmdb', 'lz4/lib'].map((part) => `node_modules/lmdb/dependencies/${part}`)
  const textsIn = (directory) => {
    const texts = readdirSync(join(root, directory)).filter((name) => IS_LICENCE.test(name))
    if (texts.length > 0) return texts.map((name) => readFileSync(join(root, directory, name), 'utf8').trim())
    return [`License: ${JSON.parse(readFileSync(join(root, directory, 'package.json'), 'utf8')).license}`]
  }
  // The path leads to another checkout if node_modules is a symlink.
  const nameOf = (directory) => directory.replace(/^.*?node_modules\//, '')
  const directories = [...new Set([...packages, ...inAddon])].toSorted()
  return directories.map((directory) => [`== ${nameOf(directory)}`, ...textsIn(directory), ''].join('\n\n')).join('')
}

const common = {
  absWorkingDir: root,
  outdir: out,
  bundle: true,
  platform: 'node',
  target: 'node20',
  // Prefers ES module builds: a dynamic import() of a CommonJS package exposes only its default export.
  mainFields: ['module', 'main'],
  external: EXTERNAL,
  plugins: [omitUnused],
  // Cuts the size to a third and speeds up startup. Identifiers are kept for readable stack traces.
  minifyWhitespace: true,
  minifySyntax: true,
  metafile: true,
  logLevel: 'warning',
}
const { metafile } = await build({
  ...common,
  entryPoints: [entry],
  splitting: true,
  format: 'esm',
  chunkNames: '[name]-[hash]',
  banner: { js: bannerOf(readFileSync(entry, 'utf8')) },
  sourcemap: 'linked',
  sourcesContent: false,
  legalComments: 'linked',
}).catch(() => process.exit(1)) // esbuild has printed the errors
const page = await buildPage(root, out).catch(() => process.exit(1))
const precompiled = await buildPrecompiled(common).catch(() => process.exit(1))
const written = [metafile, ...precompiled].flatMap(({ outputs }) => Object.keys(outputs))
// An isolated machine has only dist/, so no other package.json declares these files as ES modules.
writeFileSync(join(out, 'package.json'), '{"type":"module"}\n')
writeFileSync(join(out, LICENCES), licencesOf([metafile, page].flatMap(({ inputs }) => Object.keys(inputs))))
removeStale(written)
for (const owner of ['install', 'os'])
  cpSync(join(root, 'bin', owner, 'files'), join(out, 'files', owner), { recursive: true })
// With dist/ on the PATH, the command has its usual name.
symlinkSync('flotilla.js', join(out, 'flotilla'))
copyStoreAddon()
// In a process of its own, because the caches depend on V8's flags.
execFileSync(process.execPath, [join(out, 'write-code-caches.js')], { stdio: 'inherit' })
// Backdated to the start of the build, so that a source file saved during the build triggers a rebuild.
utimesSync(join(out, 'flotilla.js'), startedAt, startedAt)

const scripts = written.filter((path) => path.endsWith('.js'))
const kilobytes = scripts.reduce((sum, path) => sum + statSync(join(root, path)).size, 0) / 1024
const seconds = (performance.now() - startMs) / 1000
console.error(`built dist/: ${scripts.length} files, ${kilobytes.toFixed(0)} KB, ${seconds.toFixed(2)} s`)
