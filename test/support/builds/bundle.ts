import { mkdirSync, mkdtempSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { build, type Plugin } from 'esbuild'
// @ts-expect-error: the build scripts are JavaScript, without type declarations
import { omitUnused } from '../../../bin/scripts/omit-unused.mjs'
import { removeTree } from '../temp-dir.ts'

/** Packages that load files relative to their own location. */
const EXTERNAL = ['lmdb', 'playwright-core', 'esbuild', 'msgpackr-extract', 'x11']
/** A test loads hundreds of chunks from one directory, so they share one `require`. */
const REQUIRE =
  "const require = (globalThis.bundleRequire ??= process.getBuiltinModule('module').createRequire(import.meta.url));"

/** Lets bundled code resolve files relative to its source. The pattern must not match its own text here. */
const keepPlaces: Plugin = {
  name: 'keep places',
  setup: ({ onLoad }) =>
    onLoad({ filter: /\.ts$/ }, ({ path }) => ({
      loader: 'ts',
      contents: readFileSync(path, 'utf8').replaceAll(/import\.meta\.dirname/g, JSON.stringify(dirname(path))),
    })),
}

const UVU_WRAPPER = join(import.meta.dirname, '../../runner/strict-uvu.ts')

const wrapUvu: Plugin = {
  name: 'wrap uvu',
  setup: ({ onResolve }) =>
    onResolve({ filter: /^uvu$/ }, ({ importer }) => (importer === UVU_WRAPPER ? undefined : { path: UVU_WRAPPER })),
}

export const nameOf = (path: string) => path.replace(/\.ts$/, '').replaceAll('/', '-')

export interface Bundle extends Disposable {
  readonly directory: string
  /** The bundle for a file, or undefined if bundling failed. */
  programOf(path: string): string | undefined
}

/**
 * Bundles TypeScript files with their imports, which cuts startup CPU time to a tenth. If any file fails to compile,
 * esbuild prints the error and all files run from source.
 */
export async function bundle(root: string, paths: readonly string[]): Promise<Bundle> {
  const cache = join(root, 'node_modules/.cache')
  mkdirSync(cache, { recursive: true })
  const directory = mkdtempSync(join(cache, 'tests-')) // EXTERNAL must resolve from here
  const built = await build({
    absWorkingDir: root,
    entryPoints: Object.fromEntries(paths.map((path) => [nameOf(path), path])),
    outdir: directory,
    outExtension: { '.js': '.mjs' },
    bundle: true,
    splitting: true,
    format: 'esm',
    platform: 'node',
    target: 'node20',
    mainFields: ['module', 'main'],
    external: EXTERNAL,
    plugins: [keepPlaces, wrapUvu, omitUnused],
    banner: { js: REQUIRE },
    sourcemap: 'linked',
    sourcesContent: false,
    logLevel: 'error',
  }).then(
    () => true,
    () => false,
  )
  return {
    directory,
    programOf: (path) => (built && paths.includes(path) ? join(directory, `${nameOf(path)}.mjs`) : undefined),
    [Symbol.dispose]: () => removeTree(directory),
  }
}
