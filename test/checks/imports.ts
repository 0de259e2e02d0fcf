import { posix } from 'node:path'
import type { Outcome } from './check.ts'
import type { Source } from './sources.ts'

export interface Import {
  readonly from: string
  /** As written: `./plan.ts`, `zod`. */
  readonly specifier: string
}

/** Statements start a line in formatted code, so imports quoted in comments and strings do not match. */
const FORMS = [
  /^(?:import|export)\s+(?:type\s+)?(?:[\w$]+\s*,?\s*)?(?:\{[^}]*\}|\*(?:\s+as\s+[\w$]+)?)?\s*from\s*['"](?<specifier>[^'"\n]+)['"]/gm,
  /^import\s*['"](?<specifier>[^'"\n]+)['"]/gm,
  /\bimport\(\s*['"](?<specifier>[^'"\n]+)['"]\s*\)/g,
]

/** Returns all imports and re-exports of a file: static, type-only, side-effect and dynamic. */
export function importsOf({ path, text }: Source): Import[] {
  return FORMS.flatMap((form) => [...text.matchAll(form)]).map(({ groups }) => ({
    from: path,
    specifier: groups?.specifier ?? '',
  }))
}

const isOurs = (specifier: string) => specifier.startsWith('.')

function target({ from, specifier }: Import): string {
  return posix.normalize(posix.join(posix.dirname(from), specifier))
}

/** What every program may use. */
const SHARED = ['crds', 'lib', 'lib/domain'] as const

/** Top-level api-server files that an API uses (such as its version) must be leaves; the cycle check enforces it. */
const SERVER_API = [...SHARED, 'api-server', 'api-server/auth', 'api-server/registry'] as const

/** The API client, sessions and output that commands are built on. */
const COMMAND_BASE = [...SHARED, 'bin/cli/client', 'bin/cli/terminal'] as const

/**
 * The layers, and the paths that each may import besides itself. A path does not include the layers nested in it. `*`
 * allows all.
 */
const MAY_USE: Readonly<Record<string, readonly string[]>> = {
  crds: [],
  // Generic code must not know the rules of any feature.
  lib: ['crds'],
  'lib/domain': ['crds', 'lib'],
  controllers: SHARED,
  'node-agent': SHARED,
  'api-server/store': SHARED,
  'api-server/registry': [...SHARED, 'api-server/store'],
  'api-server/auth': SHARED,
  'api-server/legacy': SERVER_API,
  'api-server/legacy/etcd-v2': [...SERVER_API, 'api-server/legacy', 'api-server/store'],
  'api-server/http': [...SERVER_API, 'api-server/diagnosis', 'api-server/dry-run', 'api-server/rollout-review'],
  // These three explain and predict what the controllers do, by calling the controllers' own pure plans.
  'api-server/diagnosis': [...SERVER_API, 'controllers'],
  'api-server/dry-run': [...SHARED, 'controllers'],
  'api-server/rollout-review': [...SERVER_API, 'api-server/dry-run', 'controllers'],
  // It recognizes failures with the controllers' own pure functions.
  'api-server/timeline/sources': [...SERVER_API, 'controllers'],
  'api-server': [
    ...SERVER_API,
    'api-server/timeline/sources',
    'api-server/store',
    'api-server/legacy',
    'api-server/legacy/etcd-v2',
    'api-server/http',
    'api-server/diagnosis',
    'api-server/dry-run',
  ],
  // The page runs in a browser, so it must not depend on the programs.
  'bin/console/page': SHARED,
  'bin/console': [...COMMAND_BASE, 'bin/compose', 'api-server/address.ts', 'api-server/main.ts'],
  'bin/cli': SHARED,
  'bin/compose': [...SHARED, 'bin/cli'],
  'bin/apply': [...SHARED, 'bin/cli', 'bin/compose'],
  'bin/completion': [...SHARED, 'bin/cli', 'bin/compose'],
  'bin/daemons': [
    ...COMMAND_BASE,
    'api-server',
    'api-server/registry',
    'controllers/main.ts',
    'node-agent',
    'bin/console/server',
  ],
  'bin/daemons/oneshot': [
    ...SHARED,
    'api-server/backups',
    'api-server/diagnosis',
    'api-server/store',
    'controllers/rebalance',
    'node-agent/update',
    'bin/cli',
    'bin/daemons',
  ],
  'bin/install': [
    ...COMMAND_BASE,
    'api-server/backups',
    'api-server/managed-etcd',
    'node-agent',
    'bin/cli/etcd-v2',
    'bin/daemons',
  ],
  'bin/os': [...COMMAND_BASE, 'node-agent/update', 'bin/cli/update', 'bin/install/cloud-config.ts'],
  'bin/production': [...SHARED, 'bin/cli', 'bin/install'],
  'bin/lab': [...SHARED, 'bin/os/host'],
  'bin/up': [
    ...COMMAND_BASE,
    'api-server/main.ts',
    'api-server/registry',
    'node-agent',
    'bin/console/server',
    'bin/daemons',
    'bin/lab',
    'bin/os/host',
  ],
  'bin/program.ts': [
    'lib',
    'bin/apply',
    'bin/cli',
    'bin/completion',
    'bin/compose',
    'bin/console',
    'bin/daemons',
    'bin/daemons/oneshot',
    'bin/install',
    'bin/os',
    'bin/production',
    'bin/root-command.ts',
    'bin/up',
  ],
  'bin/root-command.ts': ['lib', 'bin/cli', 'bin/daemons'],
  'bin/loader': [],
  'bin/flotilla.ts': ['bin/loader'],
  'bin/main.ts': ['lib', 'bin/cli/terminal', 'bin/daemons', 'bin/program.ts'],
  // The reference pages are generated from the kinds, the metrics, the commands and the keys of Compose files.
  'bin/scripts': [
    ...SHARED,
    'api-server/http/server/metrics.ts',
    'bin/compose/mapping/keys.ts',
    'bin/console/build.mjs',
    'bin/program.ts',
  ],
  // A new directory or entry point needs a rule of its own.
  bin: [],
  test: ['*'],
}

const LAYERS_INNERMOST_FIRST = Object.keys(MAY_USE).toSorted((a, b) => b.length - a.length)

function isWithin(path: string, parent: string): boolean {
  return path === parent || path.startsWith(`${parent}/`)
}

function findLayer(path: string): string | undefined {
  return LAYERS_INNERMOST_FIRST.find((layer) => isWithin(path, layer))
}

function layerProblem(each: Import): string | undefined {
  const to = target(each)
  const fromLayer = findLayer(each.from)
  const toLayer = findLayer(to)
  if (fromLayer === undefined || fromLayer === toLayer) return undefined
  if (to === 'package.json') return undefined // it holds the version
  if (toLayer === undefined) return `${each.from}: imports ${to}, which is outside the parts of the source`
  const allowed = MAY_USE[fromLayer] ?? []
  const coversTarget = (path: string): boolean => isWithin(to, path) && findLayer(path) === toLayer
  if (allowed.includes('*') || allowed.some(coversTarget)) return undefined
  return `${each.from}: imports ${to}, but ${fromLayer} may use only ${['itself', ...allowed].join(', ')}`
}

function suffixProblem({ from, specifier }: Import): string | undefined {
  return /\.(?:tsx?|mjs|json|css)$/.test(specifier) ? undefined : `${from}: import '${specifier}' with its .ts suffix`
}

/** Finds import cycles. Each is reported once, as a path that returns to its start. */
export function cyclesAmong(edges: ReadonlyMap<string, readonly string[]>): string[][] {
  const cycles: string[][] = []
  const finished = new Set<string>()
  const visit = (file: string, trail: readonly string[]): void => {
    const at = trail.indexOf(file)
    if (at >= 0) cycles.push([...trail.slice(at), file])
    if (at >= 0 || finished.has(file)) return
    for (const next of edges.get(file) ?? []) visit(next, [...trail, file])
    finished.add(file)
  }
  for (const file of edges.keys()) visit(file, [])
  return cycles
}

/** Type-only and dynamic imports are included: mutually dependent files should be merged or share a third file. */
function edgesOf(imports: readonly Import[]): Map<string, string[]> {
  const edges = new Map<string, string[]>()
  for (const each of imports) edges.set(each.from, [...(edges.get(each.from) ?? []), target(each)])
  return edges
}

/** Finds the pairs of directories in api-server or bin that import each other. */
function mutualDirectories(imports: readonly Import[]): string[] {
  const directoryOf = (path: string) => /^(?:api-server|bin)\/[^/]+(?=\/)/.exec(path)?.[0]
  const pairs = imports.map((each) => [directoryOf(each.from), directoryOf(target(each))] as const)
  const edges = new Set(pairs.map((pair) => pair.join(' and ')))
  const mutual = pairs.filter(([from, to]) => from && to && from < to && edges.has(`${to} and ${from}`))
  return [...new Set(mutual.map(([from, to]) => `${from} and ${to} import each other`))]
}

/** Checks the import graph. Pure. */
export function importRules(sources: readonly Source[]): Outcome {
  const scripts = sources.filter(({ path }) => /\.(?:tsx?|mjs)$/.test(path))
  const imports = scripts.flatMap(importsOf).filter(({ specifier }) => isOurs(specifier))
  const single = imports.flatMap((each) => [layerProblem(each), suffixProblem(each)])
  const cycles = cyclesAmong(edgesOf(imports)).map((cycle) => `import cycle: ${cycle.join(' → ')}`)
  const problems = [...single.filter((problem) => problem !== undefined), ...cycles, ...mutualDirectories(imports)]
  return { problems, looked: `${imports.length} imports of ${scripts.length} files` }
}
