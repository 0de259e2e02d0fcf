import { readdirSync, readFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join, relative } from 'node:path'
import type { Lanes } from './lanes.ts'

export type GroupName = 'unit' | 'integration' | 'lab' | 'faults' | 'vm'

/** A lane runs one file at a time. */
export interface Group extends Lanes {
  readonly name: string
  /** Number of files after which a worker is replaced, which bounds its memory. */
  readonly filesPerWorker: number
  /** Deadline for one file on an idle host. The first line of a file can override it. */
  readonly deadlineMs: number
}

export interface TestFile {
  /** Relative to the root of the repository, with forward slashes. */
  readonly path: string
  readonly deadlineMs: number
  /** The file is too slow for CI. It runs only with `npm run test:extended` or when a filter selects it. */
  readonly isExtended?: true
}

/** One more than the cores, because every file spends part of its time waiting. */
const LANES = availableParallelism() + 1

export const GROUPS: Readonly<Record<GroupName, Group>> = {
  unit: { name: 'unit', lanes: LANES, spareLanes: 0, filesPerWorker: 200, deadlineMs: 30_000 },
  integration: { name: 'integration', lanes: LANES, spareLanes: 5, filesPerWorker: 60, deadlineMs: 60_000 },
  lab: { name: 'lab', lanes: 2, spareLanes: 6, filesPerWorker: 1, deadlineMs: 120_000 },
  faults: { name: 'faults', lanes: 1, spareLanes: 0, filesPerWorker: 1, deadlineMs: 600_000 },
  vm: { name: 'vm', lanes: 1, spareLanes: 0, filesPerWorker: 1, deadlineMs: 1_800_000 },
}

/** Parses the first line of a test file: `// deadline: 90 s`, `// extended`, or `// extended, deadline: 90 s`. */
export function parseDirectives(firstLine: string, group: Group): Omit<TestFile, 'path'> {
  const comment = /^\/\/(.*)/.exec(firstLine)?.[1] ?? ''
  const seconds = /\bdeadline: (\d+) s\b/.exec(comment)?.[1]
  return {
    deadlineMs: seconds === undefined ? group.deadlineMs : Number(seconds) * 1000,
    ...(/^ extended\b/.test(comment) && { isExtended: true }),
  }
}

function firstLineOf(path: string): string {
  const text = readFileSync(path, 'utf8')
  return text.slice(0, text.indexOf('\n'))
}

function testFilesBelow(directory: string): string[] {
  let entries: string[]
  try {
    entries = readdirSync(directory, { recursive: true, encoding: 'utf8' })
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return []
    throw error
  }
  return entries.filter((entry) => entry.endsWith('.test.ts')).sort()
}

/** A filter is a part of a path. It may start with `./`, as shells complete it. */
export function pathMatches(path: string, filter: string): boolean {
  return `./${path}`.includes(filter)
}

/** The test files of a group whose path contains one of the filters (all of them when there is none), sorted. */
export function findTestFiles(root: string, group: Group, filters: readonly string[] = []): TestFile[] {
  const directory = join(root, 'test', group.name)
  return testFilesBelow(directory)
    .map((entry) => relative(root, join(directory, entry)))
    .filter((path) => filters.length === 0 || filters.some((filter) => pathMatches(path, filter)))
    .map((path) => ({ path, ...parseDirectives(firstLineOf(join(root, path)), group) }))
}
