/** Bundles the worker, and replaces the modules through which the product would reach the host. */
import { readFile } from 'node:fs/promises'
import { join, relative, resolve } from 'node:path'
import { build, type Plugin } from 'esbuild'
// @ts-expect-error: the build scripts are JavaScript, without type declarations
import { omitUnused } from '../../bin/scripts/omit-unused.mjs'

const ROOT = join(import.meta.dirname, '../..')
const SUBSTITUTES = join(import.meta.dirname, 'substitutes')
const PRODUCT_PATH = /^(?:api-server|bin|controllers|crds|lib|node-agent)\//

/** The exports of the substitute replace those of the module, which keeps its others. */
const OVERRIDDEN: Readonly<Record<string, string>> = {
  'node:crypto': 'crypto.ts',
  'node:os': 'os.ts',
  undici: 'undici.ts',
  'api-server/backups/repository.ts': 'restic.ts',
  'api-server/http/server/app.ts': 'app.ts',
  'api-server/store/open.ts': 'store.ts',
  'api-server/usage/collector.ts': 'usage.ts',
  'controllers/backups/repository/index.ts': 'restic.ts',
  'lib/client/credentials.ts': 'credentials.ts',
  'lib/os/command.ts': 'command.ts',
  'lib/pki/certificates.ts': 'certificates.ts',
  'lib/domain/restic/restore.ts': 'restic.ts',
  'lib/domain/restic/run.ts': 'restic.ts',
  'node-agent/backups/take.ts': 'restic.ts',
  'node-agent/volume-transfers/copy/passes.ts': 'passes.ts',
  'node-agent/volume-transfers/copy/rsync.ts': 'rsync.ts',
}

/** The module has only the exports of its substitute, so the product cannot touch the host's files or processes. */
const RESTRICTED: Readonly<Record<string, string | undefined>> = {
  'node:child_process': undefined,
  'node:dgram': undefined,
  'node:fs': 'fs.ts',
  'node:fs/promises': 'fs-promises.ts',
  'node:timers': 'timers.ts',
  'node:timers/promises': 'timers-promises.ts',
}

/** Maps at module level that would keep the objects of all earlier runs in memory. */
const MODULE_STATE: Readonly<Record<string, string>> = {
  'api-server/registry/changes.ts': 'renderedLines',
  'lib/controller/controller.ts': 'runningQueues',
}

const registerModuleState: Plugin = {
  name: 'register module state',
  setup({ onLoad }) {
    const registry = JSON.stringify(join(import.meta.dirname, 'runtime/module-state.ts'))
    for (const [file, variable] of Object.entries(MODULE_STATE)) {
      const registration = `import { moduleState } from ${registry}\nmoduleState.push(${variable})\n`
      onLoad({ filter: new RegExp(`/${file}$`) }, async ({ path }) => ({
        contents: (await readFile(path, 'utf8')) + registration,
        loader: 'ts',
      }))
    }
  },
}

function generateModule(name: string): string {
  const original = JSON.stringify(name.endsWith('.ts') ? join(ROOT, name) : name)
  if (name in OVERRIDDEN) return `module.exports = { ...require(${original}), ...require('./${OVERRIDDEN[name]}') }`
  const model = RESTRICTED[name] ? `require('./${RESTRICTED[name]}')` : '{}'
  return `module.exports = require('./restrict.ts').restrict(${original}, require(${original}), ${model})`
}

const substitute: Plugin = {
  name: 'substitute',
  setup({ onResolve, onLoad }) {
    const names = [...Object.keys(OVERRIDDEN), ...Object.keys(RESTRICTED)]
    const lastSegments = names.map((name) => name.split('/').at(-1))
    const filter = new RegExp(`(^|/)(${lastSegments.join('|')})$`)
    onResolve({ filter, namespace: 'file' }, ({ path, importer, resolveDir }) => {
      const name = path.startsWith('.') ? relative(ROOT, resolve(resolveDir, path)) : path
      const isReplaced = names.includes(name) && PRODUCT_PATH.test(relative(ROOT, importer))
      return isReplaced ? { path: name, namespace: 'substitute' } : undefined
    })
    onLoad({ filter: /./, namespace: 'substitute' }, ({ path }) => ({
      contents: generateModule(path),
      resolveDir: SUBSTITUTES,
    }))
  },
}

/** The result is one file, so that a dynamic import takes no real time. */
export async function bundleWorker(outfile: string): Promise<void> {
  await build({
    absWorkingDir: ROOT,
    entryPoints: [join(import.meta.dirname, 'worker.ts')],
    outfile,
    bundle: true,
    format: 'esm',
    platform: 'node',
    target: 'node20',
    mainFields: ['module', 'main'],
    external: ['lmdb', 'msgpackr-extract', 'x11'],
    plugins: [substitute, registerModuleState, omitUnused],
    banner: { js: "const require = process.getBuiltinModule('module').createRequire(import.meta.url);" },
    logLevel: 'error',
  })
}
