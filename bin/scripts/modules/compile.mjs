/** Compiles the source and the packages that it imports into ES modules, by their path. */
import { readdirSync, readFileSync } from 'node:fs'
import { isBuiltin } from 'node:module'
import { join, relative } from 'node:path'
import { build, transformSync } from 'esbuild'
import { omitUnused } from '../omit-unused.mjs'

const SOURCE_DIRECTORIES = ['api-server', 'bin', 'controllers', 'crds', 'lib', 'node-agent']
const NOT_PROGRAM =
  /^(?:bin\/(?:console\/page|loader|scripts)\/|bin\/console\/build\.mjs$|bin\/flotilla\.ts$|crds\/gen\.ts$)|\.d\.ts$/

/** Optional dependencies that are not installed: dbus-next's X11 client, and a native helper of lmdb's encoder. */
const NOT_INSTALLED = ['x11', 'msgpackr-extract']

/** client-node imports these for proxies and auth providers. As modules of their own, they load on first use. */
export const RARELY_USED = ['openid-client', 'jsonpath-plus', 'socks', 'socks-proxy-agent', 'hpagent', 'rfc4648']

const COMMON = {
  format: 'esm',
  platform: 'node',
  target: 'node20',
  // Cuts the size to a third. Identifiers are kept for readable stack traces.
  minifyWhitespace: true,
  minifySyntax: true,
  logLevel: 'warning',
}

export const isPackage = (specifier) => !specifier.startsWith('.') && !isBuiltin(specifier)

export const packagePath = (specifier) => `packages/${specifier.replaceAll('/', '+')}.js`

export async function compileSource(root) {
  const paths = SOURCE_DIRECTORIES.flatMap((directory) =>
    readdirSync(join(root, directory), { recursive: true }).map((name) => join(directory, name)),
  )
  const modules = paths.filter((path) => /\.(?:ts|mjs)$/.test(path) && !NOT_PROGRAM.test(path))
  const { outputFiles } = await build({
    ...COMMON,
    absWorkingDir: root,
    entryPoints: modules.map((path) => ({ in: path, out: path })),
    outdir: join(root, 'dist'),
    // Without the project's `verbatimModuleSyntax`, so that an import of types leaves no statement.
    tsconfigRaw: {},
    legalComments: 'none',
    write: false,
  })
  return new Map(outputFiles.map(({ path, text }) => [relative(join(root, 'dist'), path).replace(/\.js$/, ''), text]))
}

export function compileJson(path) {
  return transformSync(`export default ${readFileSync(path, 'utf8')}`, COMMON).code
}

/** The entry point of each specifier has that module's namespace as its default export. */
function packageEntries(root) {
  const namespace = 'package'
  return {
    name: 'package entries',
    setup: ({ onResolve, onLoad }) => {
      onResolve({ filter: /^package:/ }, ({ path }) => ({ namespace, path: path.slice('package:'.length) }))
      onLoad({ namespace, filter: /./ }, ({ path }) => ({
        contents: `import * as namespace from '${path}'; export default namespace`,
        resolveDir: root,
      }))
      onResolve({ filter: new RegExp(`^(?:${RARELY_USED.join('|')})$`), namespace: 'file' }, ({ kind }) =>
        kind === 'import-statement' ? { external: true } : undefined,
      )
    },
  }
}

/** Code that several packages share is in chunks of its own, so it is evaluated once. */
export async function compilePackages(root, specifiers) {
  const { outputFiles, metafile } = await build({
    ...COMMON,
    absWorkingDir: root,
    entryPoints: specifiers.map((name) => ({ in: `package:${name}`, out: packagePath(name).replace(/\.js$/, '') })),
    outdir: join(root, 'dist'),
    chunkNames: 'packages/[name]-[hash]',
    bundle: true,
    splitting: true,
    // Prefers ES module builds, which have named exports.
    mainFields: ['module', 'main'],
    external: NOT_INSTALLED,
    plugins: [packageEntries(root), omitUnused],
    legalComments: 'external',
    metafile: true,
    write: false,
  })
  const files = outputFiles.map(({ path, text }) => [relative(join(root, 'dist'), path), text])
  const isNotice = ([path]) => path.endsWith('.LEGAL.txt')
  return {
    code: new Map(files.filter((file) => !isNotice(file))),
    notices: files.filter(isNotice).map(([, text]) => text),
    inputs: Object.keys(metafile.inputs),
  }
}
