/** The steps of `npm run test:release` and `npm run test:nightly`. Each test that CI leaves out is in one of them. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { findTestFiles, GROUPS, type GroupName, pathMatches } from '../runner/groups.ts'
import { GATE_PATHS } from './gate.ts'

export const TIERS = ['release', 'nightly'] as const
export type Tier = (typeof TIERS)[number]

export const SUITES = [
  'extended',
  'faults',
  'vm',
  'soak',
  'conformance',
  'compatibility',
  'simulation',
  'bench',
] as const
export type Suite = (typeof SUITES)[number]

/** What a step occupies: a few processes, a fleet of isolated machines, the cache of VM images, or the whole host. */
export type Footprint = 'processes' | 'fleet' | 'vm' | 'host'

export interface Step {
  readonly tier: Tier
  readonly suite: Suite
  /** Unique; the path of a test file, or a name that starts with that of the suite. */
  readonly name: string
  /** The module that has the step's tests. */
  readonly entryPoint: string
  /** A script relative to this repository, and its arguments. */
  readonly command: readonly string[]
  readonly footprint: Footprint
  /** Orders the steps and balances the shards. It is not measured, because all hosts must compute the same shards. */
  readonly estimateMs: number
}

const GROUP_FOOTPRINTS: Readonly<Record<GroupName, Footprint>> = {
  unit: 'processes',
  integration: 'processes',
  lab: 'fleet',
  faults: 'fleet',
  vm: 'vm',
}

/** The files that occupy more than the others of their group. */
export const FILE_FOOTPRINTS: Readonly<Record<string, Footprint>> = {
  'test/faults/os/build.test.ts': 'vm',
  // With its lease of 2 s, a stall that another step causes stops the unit on a healthy machine.
  'test/faults/exclusive.test.ts': 'host',
  // It limits the number of failed orders, which a stall increases.
  'test/faults/failover/site.test.ts': 'host',
  // A stall that another step causes would be one more fault.
  'test/faults/failover/half-dead.test.ts': 'host',
  // It limits the time without an order, and floods the disk that other steps would share.
  'test/faults/small-hosts/workloads.test.ts': 'host',
  // They accept no failed request, which a stall that another step causes would produce.
  'test/faults/package-upgrade/tenant-fleet.test.ts': 'host',
  'test/faults/package-upgrade/tenant-fleet-from-0.4.0.test.ts': 'host',
  // It counts the OOM kills of the whole host.
  'test/faults/small-hosts/one-gibibyte.test.ts': 'host',
  // Its fleet must get all of the little CPU time that the test grants.
  'test/faults/slow-host.test.ts': 'host',
  'test/faults/thirty-machines.test.ts': 'host',
}

const MINUTE_MS = 60_000
/** A file usually takes about this fraction of its deadline. */
const TYPICAL_DEADLINE_SHARE = 0.25

/** Named instead of dealt until a deadline, so that a slow host checks as much as a fast one. */
const GATE_OPERATIONS = [
  'restore:notes+hang-disk',
  'outage+power-off-all',
  'deploy:web+power-off-primary',
  'compose',
  'drain-volumes:db',
].join(',')

/** A step that is not a test file. */
interface Program extends Pick<Step, 'suite' | 'name' | 'footprint'> {
  readonly command: readonly [string, ...string[]]
  readonly minutes: number
}

const PROGRAMS: Readonly<Record<Tier, readonly Program[]>> = {
  release: [
    { suite: 'bench', name: 'bench-against-release', command: ['test/bench/gate.ts'], footprint: 'host', minutes: 16 },
    {
      suite: 'soak',
      name: 'soak-operations',
      command: ['test/soak/main.ts', '--seed', '1', '--minutes', '120', '--operations', GATE_OPERATIONS],
      footprint: 'host',
      minutes: 18,
    },
    {
      suite: 'conformance',
      name: 'conformance',
      command: ['test/conformance/main.ts'],
      footprint: 'fleet',
      minutes: 25,
    },
    {
      suite: 'conformance',
      name: 'conformance-recent',
      command: ['test/conformance/recent/main.ts'],
      footprint: 'fleet',
      minutes: 4,
    },
    {
      suite: 'compatibility',
      name: 'compatibility',
      command: ['test/compatibility/main.ts'],
      // Its runner keeps every core busy.
      footprint: 'host',
      minutes: 13,
    },
    {
      suite: 'simulation',
      name: 'simulation-seeds',
      command: ['test/simulation/main.ts', '--seeds', '100'],
      footprint: 'processes',
      minutes: 5,
    },
    {
      suite: 'simulation',
      name: 'simulation-crashes',
      command: ['test/simulation/main.ts', '--scenario', 'sweep', '--sweep', '--stride', '11'],
      footprint: 'processes',
      minutes: 6,
    },
  ],
  nightly: [
    {
      suite: 'soak',
      name: 'soak-faults',
      command: ['test/soak/main.ts', '--seed', '1', '--minutes', '20'],
      footprint: 'host',
      minutes: 25,
    },
    {
      suite: 'soak',
      name: 'soak-operations-long',
      command: ['test/soak/main.ts', '--seed', '1', '--minutes', '20', '--operations'],
      footprint: 'host',
      minutes: 28,
    },
    {
      suite: 'conformance',
      name: 'conformance-recent-kubernetes',
      command: ['test/conformance/recent/main.ts', '--kubernetes'],
      footprint: 'host',
      minutes: 4,
    },
    {
      suite: 'simulation',
      name: 'simulation-seeds-long',
      command: ['test/simulation/main.ts', '--seeds', '1000'],
      footprint: 'processes',
      minutes: 55,
    },
    {
      suite: 'simulation',
      name: 'simulation-crashes-long',
      command: ['test/simulation/main.ts', '--scenario', 'sweep', '--sweep'],
      footprint: 'processes',
      minutes: 75,
    },
  ],
}

function fileSteps(root: string, suite: Suite, group: GroupName): Step[] {
  const files = findTestFiles(root, GROUPS[group]).filter(({ isExtended }) => suite !== 'extended' || isExtended)
  return files.map(({ path, deadlineMs }) => ({
    tier: suite === 'extended' || GATE_PATHS.includes(path) ? 'release' : 'nightly',
    suite,
    name: path,
    entryPoint: path,
    command: ['test/run.ts', group, path],
    footprint: FILE_FOOTPRINTS[path] ?? GROUP_FOOTPRINTS[group],
    estimateMs: deadlineMs * TYPICAL_DEADLINE_SHARE,
  }))
}

export function programSteps(tier: Tier): Step[] {
  return PROGRAMS[tier].map(({ minutes, ...program }) => ({
    ...program,
    tier,
    entryPoint: program.command[0],
    estimateMs: minutes * MINUTE_MS,
  }))
}

export function listSteps(root: string): Step[] {
  return [
    ...fileSteps(root, 'extended', 'integration'),
    ...fileSteps(root, 'extended', 'lab'),
    ...fileSteps(root, 'faults', 'faults'),
    ...fileSteps(root, 'vm', 'vm'),
    ...TIERS.flatMap(programSteps).filter(({ entryPoint }) => existsSync(join(root, entryPoint))),
  ]
}

/** A filter is the name of a suite, or else a part of a step's name. */
export function matchesFilter(step: Step, filter: string): boolean {
  const isSuite = SUITES.some((suite) => suite === filter)
  return isSuite ? step.suite === filter : pathMatches(step.name, filter)
}
