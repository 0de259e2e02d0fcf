/**
 * Finds the test code, data files and pages that a test depends on, from the text of its modules. Pure.
 *
 * A module depends on what it imports, on each file that it names, and on everything in each directory that it names.
 * An ambiguous name selects every file that it could mean, because a needless run is cheaper than a stale result.
 */
import { posix } from 'node:path'

/** The contents of the repository's files, by path. */
export type Files = ReadonlyMap<string, Buffer>

const SCRIPT = /\.(?:tsx?|mjs|sh)$/
const COMMENT_LINE = /^(?:\/\/|\/?\*|#)/
const FILE_NAME = /\w\.\w+$/
const IMPORTED_OR_NAMED_PATH = /[\w./-]+/g
const PATH_FROM_MODULE = /import\.meta\.dirname(?:,\s{0,40}['"`]|\}\/)([\w./-]{1,200})/g
const PATH_FROM_ROOT = /(?:['"`]|\}\/)((?:test\/|docs\b)[\w./-]{0,200})/g
const MODULE_LOCATION = /import\.meta\.(?:dirname|filename|url)/
const PARENT_PATH = /\.\.\/[\w./-]{1,200}/g

/** These name a directory only to find the files that their callers name. */
const LOOKUP_MODULES = [
  'test/support/builds/bundle.ts',
  'test/support/clients/manual.ts',
  'test/support/processes/nested-run.ts',
  'test/run.ts',
  'test/runner/',
]

/** Whether only some tests depend on the file. Any other file is part of the product, on which all tests depend. */
export function isTestInput(path: string): boolean {
  const isTooling = /^(?:\.ci\/|\.github\/|biome\.json$)/.test(path)
  return isTooling || path.startsWith('test/') || path.startsWith('docs/') || path.endsWith('.md')
}

function withoutComments(text: string): string {
  const lines = text.split('\n').filter((line) => !COMMENT_LINE.test(line.trimStart()))
  return lines.join('\n')
}

/** The starts of the paths that a module builds from its own location, relative to its directory. */
function pathsFromModule(code: string): string[] {
  const literalPaths = [...code.matchAll(PATH_FROM_MODULE)].map(([, path = '']) => path)
  const hasComputedPath = MODULE_LOCATION.test(code.replaceAll(PATH_FROM_MODULE, ''))
  if (!hasComputedPath) return literalPaths
  return [...literalPaths, './', ...(code.match(PARENT_PATH) ?? [])]
}

/** Returns a function that lists the given modules and all that they depend on, sorted. */
export function createInputFinder(files: Files): (entryPoints: readonly string[]) => string[] {
  const candidates = [...files.keys()].filter(isTestInput)
  const extensions = new Set(candidates.map((path) => posix.extname(path)))
  const referenceCache = new Map<string, readonly string[]>()

  function resolveFile(name: string, directory: string): string[] {
    const bases = [directory, '.', 'docs']
    const exactMatches = bases.map((base) => posix.join(base, name)).filter((path) => files.has(path))
    if (exactMatches.length > 0) return exactMatches.filter(isTestInput)
    // The start of the path is computed, as in `$HERE/layers.sh`.
    const suffix = `/${posix.basename(name)}`
    return candidates.filter((path) => path.endsWith(suffix))
  }

  function namedFiles(code: string, directory: string): string[] {
    const words = [...new Set(code.match(IMPORTED_OR_NAMED_PATH))]
    const names = words.filter((word) => FILE_NAME.test(word) && extensions.has(posix.extname(word)))
    return names.flatMap((name) => resolveFile(name, directory))
  }

  function filesInNamedDirectories(code: string, directory: string): string[] {
    const fromModule = pathsFromModule(code).map((path) => posix.join(directory, path))
    const fromRoot = [...code.matchAll(PATH_FROM_ROOT)].map(([, path = '']) => path)
    const prefixes = [...fromModule, ...fromRoot].filter((prefix) => posix.resolve('/', prefix) !== '/')
    return candidates.filter((path) => prefixes.some((prefix) => path.startsWith(prefix)))
  }

  function findReferences(path: string): readonly string[] {
    if (!SCRIPT.test(path)) return []
    const code = withoutComments(files.get(path)?.toString() ?? '')
    const directory = posix.dirname(path)
    const named = namedFiles(code, directory)
    if (LOOKUP_MODULES.some((prefix) => path.startsWith(prefix))) return named
    return [...named, ...filesInNamedDirectories(code, directory)]
  }

  return (entryPoints) => {
    const inputs = new Set(entryPoints)
    for (const path of inputs) {
      const references = referenceCache.get(path) ?? findReferences(path)
      referenceCache.set(path, references)
      for (const reference of references) inputs.add(reference)
    }
    return [...inputs].sort()
  }
}
