/**
 * Builds the program into dist/: the loader, and one file with all modules.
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
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { build } from 'esbuild'
import { buildPage } from '../console/build.mjs'
import { linkProgram, PROGRAMS } from './modules/link.mjs'

const root = resolve(import.meta.dirname, '../..')
const out = join(root, 'dist')
const startMs = performance.now()
const startedAt = new Date()

/** The files in dist/ that Node.js runs. */
const SCRIPTS = ['bin/flotilla.ts', 'bin/loader/snapshot.ts', 'bin/loader/write-code-caches.ts', ...PROGRAMS]
const MODULES = 'modules.js'

/** The license notices that must be distributed with the bundled packages. */
const LICENCES = 'packages.LEGAL.txt'

function removeStale(written) {
  const kept = new Set([
    ...written.map((path) => basename(path)),
    MODULES,
    'package.json',
    LICENCES,
    'package',
    'console',
  ])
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

function exitWith(error) {
  // esbuild has printed its own errors.
  if (error.errors === undefined) console.error(`error: ${error.message}`)
  process.exit(1)
}

const [program, page, { metafile }] = await Promise.all([
  linkProgram(root),
  buildPage(root, out),
  build({
    absWorkingDir: root,
    entryPoints: SCRIPTS,
    entryNames: '[name]',
    outdir: out,
    bundle: true,
    platform: 'node',
    target: 'node20',
    // Starting the loader of ES modules would slow down every command.
    format: 'cjs',
    define: { 'import.meta.dirname': '__dirname', 'import.meta.filename': '__filename' },
    logOverride: { 'empty-import-meta': 'error' },
    metafile: true,
    logLevel: 'warning',
  }),
]).catch(exitWith)
// Running processes keep reading the earlier file.
writeFileSync(join(out, `${MODULES}.new`), program.text)
renameSync(join(out, `${MODULES}.new`), join(out, MODULES))
// Overrides the project's package.json, which declares ES modules.
writeFileSync(join(out, 'package.json'), '{"type":"commonjs"}\n')
const licences = licencesOf([...program.inputs, ...Object.keys(page.inputs)])
writeFileSync(join(out, LICENCES), [licences, ...program.notices].join('\n'))
removeStale(Object.keys(metafile.outputs))
for (const owner of ['install', 'os'])
  cpSync(join(root, 'bin', owner, 'files'), join(out, 'files', owner), { recursive: true })
// With dist/ on the PATH, the command has its usual name.
symlinkSync('flotilla.js', join(out, 'flotilla'))
copyStoreAddon()
// In a process of its own, because the caches depend on V8's flags.
execFileSync(process.execPath, [join(out, 'write-code-caches.js')], { stdio: 'inherit' })
// Backdated to the start of the build, so that a source file saved during the build triggers a rebuild.
utimesSync(join(out, 'flotilla.js'), startedAt, startedAt)

const kilobytes = statSync(join(out, MODULES)).size / 1024
const seconds = (performance.now() - startMs) / 1000
console.error(`built dist/: ${kilobytes.toFixed(0)} KB, ${seconds.toFixed(2)} s`)
