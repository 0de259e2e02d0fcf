/** `--against COMMIT`: runs each benchmark alternately on this build and on an earlier one. */
import { join } from 'node:path'
import { runOrThrow } from '../../lib/os/command.ts'
import { extractCommit } from '../support/builds/commit-tree.ts'
import { RELEASE_COMMITS } from '../support/requirements.ts'
import { DEFAULT_DIST, withBuild } from './flotilla/bundle.ts'
import { compareBuilds, type RoundPair } from './harness/compare-builds.ts'
import type { Benchmark, BenchmarkOutput, Settings } from './harness/figure.ts'
import { countRounds, withSingleRound } from './harness/rounds.ts'

/** Covers startup, commands, writes, reads and memory, and runs on every release. */
export const SHORT_SET = ['start', 'commands', 'creates', 'gets', 'memory']

const BUILD_TIMEOUT_MS = 300_000

interface Build {
  readonly name: string
  readonly dist: string
}

/** `name` is a commit, or the version of a release. */
export async function buildBaseline(name: string): Promise<Build> {
  const releases = new Map<string, string>(Object.entries(RELEASE_COMMITS))
  const tree = await extractCommit(releases.get(name) ?? name)
  await runOrThrow('npm', ['run', '--silent', 'build'], { cwd: tree, timeoutMs: BUILD_TIMEOUT_MS })
  return { name, dist: join(tree, 'dist') }
}

export function compareWith(baseline: Build, benchmark: Benchmark): Benchmark {
  return { ...benchmark, run: (settings) => runAlternately(baseline, benchmark, settings) }
}

async function runAlternately(baseline: Build, benchmark: Benchmark, settings: Settings): Promise<BenchmarkOutput> {
  const current: Build = { name: 'this build', dist: DEFAULT_DIST }
  const measure = async ({ name, dist }: Build): Promise<BenchmarkOutput> => {
    settings.report(`${benchmark.name}: ${name}`)
    try {
      return await withBuild(dist, () => withSingleRound(() => benchmark.run(settings)))
    } catch (cause) {
      throw new Error(`cannot compare "${benchmark.name}": it failed on ${name}`, { cause })
    }
  }
  const pairs: RoundPair[] = []
  for (let round = 0; round < countRounds(settings.quick ? 1 : 3); round++) {
    // The order alternates, so that a drift of the host's speed favors neither build.
    if (round % 2 === 0) pairs.push({ current: await measure(current), baseline: await measure(baseline) })
    else pairs.push({ baseline: await measure(baseline), current: await measure(current) })
  }
  return { figures: compareBuilds(pairs, baseline.name) }
}
