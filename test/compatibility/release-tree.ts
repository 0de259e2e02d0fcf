/** Changes an extracted release so that its tests run the current product. */
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import packageFile from '../../package.json' with { type: 'json' }
import { listImports, redirectImports, type TestSources } from './imports.ts'

const ROOT = join(import.meta.dirname, '../..')
const ADAPTER_DIRECTORY = join(import.meta.dirname, 'adapters')

/** The adapter for each entry point. The keys are paths in the release, so they do not follow a refactoring. */
const ADAPTERS: Readonly<Record<string, string>> = {
  'bin/program.ts': 'program.ts',
  'api-server/main.ts': 'api-server.ts',
  'bin/up/machines.ts': 'api-server.ts',
  'controllers/main.ts': 'controllers.ts',
  'node-agent/main.ts': 'agent.ts',
  'node-agent/units/process/driver.ts': 'agent.ts',
  'test/support/lab/host-sandbox.ts': 'host-sandbox.ts',
}
const RELEASED_CLIENT = 'lib/client/client.ts'
const RELEASED_TIMEOUTS = 'lib/time/timeouts.ts'

/** The build, the files that it reads, and the scripts that bundle and launch it. */
const BUILD_PATHS = ['dist', 'prebuilds', 'bin/scripts']

export function installCurrentProduct(tree: string, sources: TestSources): void {
  copyBuild(tree)
  const replacements = new Map([[RELEASED_CLIENT, writeRecordingClient(tree)]])
  for (const [path, adapter] of Object.entries(ADAPTERS)) replacements.set(path, join(ADAPTER_DIRECTORY, adapter))
  requireImported([...replacements.keys(), RELEASED_TIMEOUTS], sources)
  const timeoutAdapter = JSON.stringify(join(ADAPTER_DIRECTORY, 'timeouts.ts'))
  writeFileSync(join(tree, RELEASED_TIMEOUTS), `export * from ${timeoutAdapter}`)
  for (const [path, text] of sources) writeFileSync(join(tree, path), redirectImports(path, text, replacements))
}

function copyBuild(tree: string): void {
  const filter = (path: string): boolean => path !== join(ROOT, 'dist/package')
  for (const path of BUILD_PATHS) cpSync(join(ROOT, path), join(tree, path), { recursive: true, filter })
  // The release's tests read the service files and scripts from this directory.
  cpSync(join(ROOT, 'bin/install/files'), join(tree, 'manifests/install'), { recursive: true })
  // Tests compare the version that a command prints with this one.
  const manifestPath = join(tree, 'package.json')
  const manifest: object = JSON.parse(readFileSync(manifestPath, 'utf8'))
  writeFileSync(manifestPath, JSON.stringify({ ...manifest, version: packageFile.version }))
}

/** Returns the path of the module. */
function writeRecordingClient(tree: string): string {
  const path = join(tree, 'recording-client.ts')
  const lines = [
    `import { recordConnections } from ${JSON.stringify(join(ADAPTER_DIRECTORY, 'clients.ts'))}`,
    `import { connect as connectReleased } from './${RELEASED_CLIENT}'`,
    `export * from './${RELEASED_CLIENT}'`,
    'export const connect = recordConnections(connectReleased)',
  ]
  writeFileSync(path, lines.join('\n'))
  return path
}

/** A release that has moved an entry point would otherwise be tested against itself, and pass. */
function requireImported(paths: readonly string[], sources: TestSources): void {
  const imported = new Set([...sources.keys()].flatMap((path) => listImports(path, sources)))
  const unused = paths.filter((path) => !imported.has(path))
  if (unused.length > 0)
    throw new Error(`no test of the release imports ${unused.join(', ')}; update the paths in release-tree.ts`)
}
