/**
 * Bundles the command into dist/: one entry, lazily loaded parts in chunks of their own.
 *
 * The bundle is what runs everywhere, without node_modules. Isolated machines see nothing but dist/ (bound at
 * /opt/flotilla), so whatever an agent needs is inside. The native addon of lmdb, which only the API server uses, lies in
 * prebuilds/ beside dist/, where lmdb looks for it.
 */
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { build } from 'esbuild'
import { buildPage } from '../console/build.mjs'

const root = resolve(import.meta.dirname, '../..')
const entry = join(root, 'bin/flotilla.ts')
const out = join(root, 'dist')
const begun = performance.now()
const startedAt = new Date()

/** CommonJS packages call require(), which an ES module does not have. */
const REQUIRE = `import { createRequire as flotillaCreateRequire } from 'node:module';
const require = flotillaCreateRequire(import.meta.url);`

/** Optional parts that are not installed with us: dbus-next's way to an X server, a native helper of lmdb's encoder. */
const EXTERNAL = ['x11', 'msgpackr-extract']

/** Builds images, which nothing here does, and would bring gRPC into every agent with pods. */
const UNUSED = /dockerode\/lib\/session\.js$/

/** What the bundled packages ask to be passed on with them. */
const LICENCES = 'packages.LEGAL.txt'

function bannerOf(source) {
  // esbuild keeps the entry's own first line and puts the banner after it.
  return source.startsWith('#!') ? REQUIRE : `#!/usr/bin/env node\n${REQUIRE}`
}

/** Chunks carry a hash in their name: those of earlier builds go. */
function removeStale(written) {
  const kept = new Set([...written.map((path) => basename(path)), 'package.json', LICENCES, 'package', 'console'])
  for (const name of readdirSync(out)) if (!kept.has(name)) rmSync(join(out, name), { recursive: true })
}

/** The addon's build for Node 20 and the one that any later Node takes, for this processor and C library. */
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

/** The licence texts of every package that has a file in the bundle, and of what lmdb's addon is made of. */
function licencesOf(inputs) {
  const packages = inputs.flatMap((path) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? [])
  const inAddon = ['lmdb/libraries/liblmdb', 'lz4/lib'].map((part) => `node_modules/lmdb/dependencies/${part}`)
  const textsIn = (folder) => {
    const texts = readdirSync(join(root, folder)).filter((name) => IS_LICENCE.test(name))
    if (texts.length > 0) return texts.map((name) => readFileSync(join(root, folder, name), 'utf8').trim())
    return [`License: ${JSON.parse(readFileSync(join(root, folder, 'package.json'), 'utf8')).license}`]
  }
  const folders = [...new Set([...packages, ...inAddon])].toSorted()
  return folders
    .map((folder) => [`== ${folder.replace('node_modules/', '')}`, ...textsIn(folder), ''].join('\n\n'))
    .join('')
}

const { metafile } = await build({
  absWorkingDir: root,
  entryPoints: [entry],
  outdir: out,
  bundle: true,
  splitting: true,
  format: 'esm',
  platform: 'node',
  target: 'node20',
  chunkNames: '[name]-[hash]',
  // The ES module build where a package has one: behind import() a CommonJS package has its default export only.
  mainFields: ['module', 'main'],
  external: EXTERNAL,
  plugins: [
    {
      name: 'unused',
      setup: ({ onLoad }) => onLoad({ filter: UNUSED }, () => ({ contents: 'module.exports = null' })),
    },
  ],
  // A third of the size and a faster start; names stay as they are, for readable stack traces.
  minifyWhitespace: true,
  minifySyntax: true,
  banner: { js: bannerOf(readFileSync(entry, 'utf8')) },
  sourcemap: 'linked',
  sourcesContent: false,
  legalComments: 'linked',
  metafile: true,
  logLevel: 'warning',
}).catch(() => process.exit(1)) // esbuild has printed what is wrong
const page = await buildPage(root, out).catch(() => process.exit(1))
const written = Object.keys(metafile.outputs)
// dist/ stands alone on an isolated machine: there is no other package.json that says these are ES modules.
writeFileSync(join(out, 'package.json'), '{"type":"module"}\n')
writeFileSync(join(out, LICENCES), licencesOf([metafile, page].flatMap(({ inputs }) => Object.keys(inputs))))
removeStale(written)
copyStoreAddon()
// As old as what it was built from: a source saved during the build is then newer.
utimesSync(join(out, 'flotilla.js'), startedAt, startedAt)

const scripts = written.filter((path) => path.endsWith('.js'))
const kilobytes = scripts.reduce((sum, path) => sum + statSync(join(root, path)).size, 0) / 1024
const seconds = (performance.now() - begun) / 1000
console.error(`built dist/: ${scripts.length} files, ${kilobytes.toFixed(0)} KB, ${seconds.toFixed(2)} s`)
