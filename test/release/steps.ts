/** The steps of `npm run test:release`. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { findTestFiles, GROUPS, type GroupName, pathMatches } from '../runner/groups.ts'

export const SUITES = ['extended', 'faults', 'vm', 'soak', 'conformance'] as const
export type Suite = (typeof SUITES)[number]

/** What a step cannot share with another: nothing, the cache of VM images, or the whole host. */
export type Exclusivity = 'none' | 'vm-cache' | 'host'

export interface Step {
  readonly suite: Suite
  /** Unique; the path of a test file, or a name that starts with that of the suite. */
  readonly name: string
  /** The module that has the step's tests. */
  readonly entryPoint: string
  /** A script relative to this repository, and its arguments. */
  readonly command: readonly string[]
  readonly exclusivity: Exclusivity
  /** Orders the step until a duration is recorded. */
  readonly estimateMs: number
  /** Path prefixes of the source that a stress test targets. It runs its full count only when they have changed. */
  readonly subject?: readonly string[] | undefined
}

/** The files outside test/vm that cannot run beside every other step. */
export const EXCLUSIVE_FILES: Readonly<Record<string, Exclusivity>> = {
  'test/faults/os/build.test.ts': 'vm-cache',
  // Its fleet must get all of the little CPU time that the test grants.
  'test/faults/slow-host.test.ts': 'host',
  'test/faults/thirty-machines.test.ts': 'host',
}

export const STRESS_SUBJECTS: Readonly<Record<string, readonly string[]>> = {
  'test/faults/store-kill.test.ts': ['api-server/store/', 'lib/os/', 'package-lock.json'],
  'test/faults/linearizable.test.ts': ['api-server/store/', 'api-server/registry/', 'package-lock.json'],
  'test/faults/exclusive.test.ts': ['node-agent/units/', 'node-agent/machine/', 'controllers/', 'lib/controller/'],
}

const MINUTE_MS = 60_000
/** A file usually takes about this fraction of its deadline. */
const TYPICAL_DEADLINE_SHARE = 0.25

function fileSteps(root: string, suite: Suite, group: GroupName): Step[] {
  const files = findTestFiles(root, GROUPS[group]).filter(({ isExtended }) => suite !== 'extended' || isExtended)
  return files.map(({ path, deadlineMs }) => ({
    suite,
    name: path,
    entryPoint: path,
    command: ['test/run.ts', group, path],
    exclusivity: suite === 'vm' ? 'vm-cache' : (EXCLUSIVE_FILES[path] ?? 'none'),
    estimateMs: deadlineMs * TYPICAL_DEADLINE_SHARE,
    subject: STRESS_SUBJECTS[path],
  }))
}

/** A program that needs the whole host. */
function programStep(suite: Suite, name: string, command: readonly [string, ...string[]], minutes: number): Step {
  return { suite, name, entryPoint: command[0], command, exclusivity: 'host', estimateMs: minutes * MINUTE_MS }
}

export function listSteps(root: string): Step[] {
  const soak = ['test/soak/main.ts', '--seed', '1', '--minutes', '20'] as const
  const recent = 'test/conformance/recent/main.ts'
  const programs = [
    programStep('soak', 'soak', soak, 25),
    programStep('soak', 'soak-operations', [...soak, '--operations'], 25),
    programStep('conformance', 'conformance', ['test/conformance/main.ts'], 25),
    programStep('conformance', 'conformance-recent', [recent], 4),
    programStep('conformance', 'conformance-recent-kubernetes', [recent, '--kubernetes'], 4),
  ]
  return [
    ...fileSteps(root, 'extended', 'integration'),
    ...fileSteps(root, 'extended', 'lab'),
    ...fileSteps(root, 'faults', 'faults'),
    ...fileSteps(root, 'vm', 'vm'),
    ...programs.filter(({ entryPoint }) => existsSync(join(root, entryPoint))),
  ]
}

/** A filter is the name of a suite, or else a part of a step's name. */
export function matchesFilter(step: Step, filter: string): boolean {
  const isSuite = SUITES.some((suite) => suite === filter)
  return isSuite ? step.suite === filter : pathMatches(step.name, filter)
}
