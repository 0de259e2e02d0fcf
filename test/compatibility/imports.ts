/** Reads and rewrites the relative imports of a release's test code. Module paths are relative to the release's root. */
import { readdirSync, readFileSync } from 'node:fs'
import { join, posix } from 'node:path'

/** The text of each module below `test`, by its path. */
export type TestSources = ReadonlyMap<string, string>

const RELATIVE_IMPORT = /(?<=from |import |import\()'(\.[\w./-]{1,200})'/g

export function readTestSources(tree: string): TestSources {
  const entries = readdirSync(join(tree, 'test'), { recursive: true, encoding: 'utf8' })
  const paths = entries.filter((entry) => entry.endsWith('.ts')).map((entry) => posix.join('test', entry))
  return new Map(paths.toSorted().map((path) => [path, readFileSync(join(tree, path), 'utf8')]))
}

/** Omits the imports that only name types. */
export function listImports(path: string, sources: TestSources): string[] {
  const lines = (sources.get(path) ?? '').split('\n').filter((line) => !line.startsWith('import type '))
  const matches = [...lines.join('\n').matchAll(RELATIVE_IMPORT)]
  return matches.map(([, specifier = '']) => posix.join(posix.dirname(path), specifier))
}

/** `replacements` has the absolute path that takes the place of each module. */
export function redirectImports(path: string, text: string, replacements: ReadonlyMap<string, string>): string {
  return text.replaceAll(RELATIVE_IMPORT, (original, specifier: string) => {
    const replacement = replacements.get(posix.join(posix.dirname(path), specifier))
    return replacement === undefined ? original : JSON.stringify(replacement)
  })
}
