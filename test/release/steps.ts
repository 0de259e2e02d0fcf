/** The steps of `npm run test:release`. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { findTestFiles, GROUPS, type GroupName, pathMatches } from '../runner/groups.ts'

export const SUITES = ['extended', 'faults', 'vm', 'soak', 'conformance'] as const
export type Suite = (typeof SUITES)[number]

/** What a step cannot share with another: nothing, the cache of VM images, or the whole host. */
export type Exclusivity = 'none' | 'vm-cache' | 'host'

/** The part of the product that a step targets. */
export interface Subject {
  readonly prefixes: readonly string[]
  /** After a change to another part, the step runs a fraction of its count, or keeps its result. */
  readonly whenUnchanged: 'shorten' | 'reuse'
}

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
  readonly subject?: Subject | undefined
}

/** The files outside test/vm that cannot run beside every other step. */
export const EXCLUSIVE_FILES: Readonly<Record<string, Exclusivity>> = {
  'test/faults/os/build.test.ts': 'vm-cache',
  // With its lease of 2 s, a stall that another step causes stops the unit on a healthy machine.
  'test/faults/exclusive.test.ts': 'host',
  // Its fleet must get all of the little CPU time that the test grants.
  'test/faults/slow-host.test.ts': 'host',
  'test/faults/thirty-machines.test.ts': 'host',
}

export const STRESS_SUBJECTS: Readonly<Record<string, readonly string[]>> = {
  'test/faults/store-kill.test.ts': ['api-server/store/', 'lib/os/', 'package-lock.json'],
  'test/faults/linearizable.test.ts': ['api-server/store/', 'api-server/registry/', 'package-lock.json'],
  'test/faults/exclusive.test.ts': ['node-agent/units/', 'node-agent/machine/', 'controllers/', 'lib/controller/'],
}

const OS_IMAGE = [
  'bin/os/',
  'bin/install/',
  'bin/scripts/',
  'manifests/os/',
  'manifests/install/',
  'node-agent/cloud-config/',
  'node-agent/update/',
  'lib/os/',
  'package-lock.json',
]

/**
 * These steps vary the environment of code that other steps test on every build. `hardware/image.test.ts` is not one of
 * them, because any change can enlarge the image.
 */
export const ENVIRONMENT_SUBJECTS: Readonly<Record<string, readonly string[]>> = {
  'test/faults/newest-docker-suites.test.ts': [
    ...['pods', 'images', 'logs', 'stats', 'static', 'server'].map((name) => `node-agent/${name}/`),
    ...['network', 'network-policy', 'services', 'dns'].map((name) => `node-agent/${name}/`),
    ...['images', 'archive', 'network', 'firewall', 'os'].map((name) => `lib/${name}/`),
    'bin/cli/images/',
    'bin/lab/',
    'bin/up/',
    'manifests/install/',
    'package-lock.json',
  ],
  'test/vm/hardware/bare-metal.test.ts': OS_IMAGE,
  'test/vm/hardware/disks.test.ts': OS_IMAGE,
  'test/vm/hardware/network-adapters.test.ts': OS_IMAGE,
  'test/vm/hardware/proxmox.test.ts': OS_IMAGE,
  // It starts no part of the product.
  'conformance-recent-kubernetes': ['package-lock.json'],
}

function findSubject(name: string): Subject | undefined {
  if (STRESS_SUBJECTS[name]) return { prefixes: STRESS_SUBJECTS[name], whenUnchanged: 'shorten' }
  if (ENVIRONMENT_SUBJECTS[name]) return { prefixes: ENVIRONMENT_SUBJECTS[name], whenUnchanged: 'reuse' }
  return undefined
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
    subject: findSubject(path),
  }))
}

/** A program that needs the whole host. */
function programStep(suite: Suite, name: string, command: readonly [string, ...string[]], minutes: number): Step {
  return {
    suite,
    name,
    entryPoint: command[0],
    command,
    exclusivity: 'host',
    estimateMs: minutes * MINUTE_MS,
    subject: findSubject(name),
  }
}

export function listSteps(root: string): Step[] {
  const soak = ['test/soak/main.ts', '--seed', '1', '--minutes', '20'] as const
  const recent = 'test/conformance/recent/main.ts'
  const programs = [
    programStep('soak', 'soak', soak, 25),
    programStep('soak', 'soak-operations', [...soak, '--operations'], 28),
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
