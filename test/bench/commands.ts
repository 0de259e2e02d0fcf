/** Measures short commands from start to exit, as installed, beside kubectl with a warm discovery cache. */
import { copyFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { createLauncher } from '../support/builds/launcher.ts'
import { runProcess } from '../support/processes/process.ts'
import { newKubectl } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'
import { bundle, DEFAULT_DIST, INSTALLED_FLAGS, withBuild } from './flotilla/bundle.ts'
import { startBenchFleet } from './flotilla/running.ts'
import { atMost, type Benchmark } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'
import { median } from './harness/statistics.ts'

interface Case {
  readonly line: string
  /** The arguments of kubectl. */
  readonly peerLine: string
}

const PEER_GET = 'get namespaces'
const CASES: readonly Case[] = [
  { line: 'apply -f settings.json', peerLine: 'apply -f settings.json' },
  { line: 'get namespaces', peerLine: PEER_GET },
  // This kind needs discovery.
  { line: 'get clusterroles', peerLine: 'get clusterroles' },
  ...['status', 'volume list', 'machine list', 'token list', '__complete -- get namespaces d'].map((line) => ({
    line,
    peerLine: PEER_GET,
  })),
]
const RATIO_GOAL = atMost(2)

const SETTINGS = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'settings' }, data: { color: 'blue' } }
/** The median ignores the first call, which fills the caches. */
const CALLS_PER_ROUND = 5

export const commands: Benchmark = {
  name: 'commands',
  asks: 'time of a short command, from start to exit',
  async run({ quick }) {
    const flotilla = await createLauncher(dirname(bundle()))
    // With --against, both builds' commands use the same kind of server: `up` of 0.2.0 cannot run the installed store.
    await using fleet = await withBuild(DEFAULT_DIST, () =>
      startBenchFleet(['up', '--machines', '0', ...INSTALLED_FLAGS]),
    )
    const home = tempDir()
    // Commands maintain a user's copy, which is more work than reading the server's own file.
    copyFileSync(join(fleet.dataDir, 'kubeconfig'), join(home, 'kubeconfig'))
    writeFileSync(join(home, 'settings.json'), JSON.stringify(SETTINGS))
    const figures = await rounds(quick ? 1 : 3, 0, async (collect) => {
      for (const each of CASES) await measure(collect, each, flotilla, home)
    })
    const notes = [
      `each run is the median of ${CALLS_PER_ROUND} calls`,
      `a command that kubectl lacks is compared with "${PEER_GET}"`,
    ]
    if (!newKubectl()) notes.push('no kubectl 1.34 or newer is on PATH')
    return { figures, notes }
  },
}

async function measure(collect: Collector, each: Case, flotilla: string, home: string): Promise<void> {
  const { line, peerLine } = each
  const kubectl = newKubectl()
  const ownMs: number[] = []
  const peerMs: number[] = []
  for (let call = 0; call < CALLS_PER_ROUND; call++) {
    ownMs.push(await timeCommand(flotilla, line, home))
    if (kubectl) peerMs.push(await timeCommand(kubectl, peerLine, home))
  }
  collect.add('flotilla', line, 'ms', median(ownMs))
  if (!kubectl) return
  collect.add('kubectl', line, 'ms', median(peerMs))
  collect.add('flotilla ÷ kubectl', line, '×', median(ownMs) / median(peerMs), RATIO_GOAL)
}

/** The shell takes the time, because forking this large process would add the same delay to both sides of a ratio. */
async function timeCommand(program: string, line: string, home: string): Promise<number> {
  const env = { HOME: home, KUBECONFIG: join(home, 'kubeconfig'), TIMEFORMAT: '%3R', LC_ALL: 'C' }
  const { code, stderr } = await runProcess(['bash', '-c', `time "$0" ${line}`, program], { cwd: home, env })
  if (code !== 0) throw new Error(`${program} ${line} exited with ${code}: ${stderr}`)
  return Number(stderr.trim().split('\n').at(-1)) * 1_000
}
