/** The cost of a deployment's own machinery. Its pods are simulated, so no container's start hides that cost. */
import { dirname, join } from 'node:path'
import { connect } from '../../lib/client/client.ts'
import { createLauncher } from '../support/builds/launcher.ts'
import { writeFiles, writeProject } from '../support/compose/compose.ts'
import { simulatePods } from '../support/fakes/simulated-pods.ts'
import { runProcess } from '../support/processes/process.ts'
import { requirement } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'
import { timeSeconds } from './compose/context.ts'
import { bundle, INSTALLED_FLAGS } from './flotilla/bundle.ts'
import { startBenchFleet } from './flotilla/running.ts'
import type { Benchmark } from './harness/figure.ts'
import { rounds } from './harness/rounds.ts'
import { median } from './harness/statistics.ts'

const IMAGE = `app@sha256:${'0'.repeat(64)}`
/** The median ignores the first call, which also creates the objects. */
const CALLS_PER_ROUND = 7
const COMPOSE_APPLY = 'apply -f compose.yaml --wait --min-ready=0'
const CASES = [
  { what: 'a change of three Compose services', line: COMPOSE_APPLY, isChanging: true },
  { what: 'the same project unchanged', line: COMPOSE_APPLY, isChanging: false },
  { what: 'an atomic apply of a Deployment', line: 'apply -f web.json --atomic --min-ready=0', isChanging: true },
]

function writeRelease(directory: string, version: number): void {
  const service = { image: IMAGE, command: String(version), restart: 'always' }
  const services = { db: service, cache: service, web: { ...service, depends_on: ['db'] } }
  const labels = { app: 'web' }
  const containers = [{ name: 'web', image: IMAGE, args: [String(version)] }]
  const spec = { selector: { matchLabels: labels }, template: { metadata: { labels }, spec: { containers } } }
  const deployment = { apiVersion: 'apps/v1', kind: 'Deployment', metadata: { name: 'web' }, spec }
  writeFiles(directory, { 'compose.yaml': JSON.stringify({ services }), 'web.json': JSON.stringify(deployment) })
}

export const rollout: Benchmark = {
  name: 'rollout',
  asks: 'time of a deployment whose pods start at once; for --against',
  lacking: () => requirement('compose'),
  async run({ quick }) {
    const flotilla = await createLauncher(dirname(bundle()))
    await using fleet = await startBenchFleet(['up', '--machines', '0', ...INSTALLED_FLAGS])
    const kubeconfigPath = join(fleet.dataDir, 'kubeconfig')
    const admin = connect({ kubeconfigPath })
    await using _client = { [Symbol.asyncDispose]: () => admin.close() }
    await using _pods = simulatePods(admin)
    const cwd = writeProject('shop', {})
    const env = { KUBECONFIG: kubeconfigPath, XDG_CACHE_HOME: tempDir(), DOCKER_HOST: `unix://${cwd}/absent.sock` }
    const run = async (line: string): Promise<void> => {
      const { code, stderr } = await runProcess([flotilla, ...line.split(' ')], { cwd, env, timeoutMs: 60_000 })
      if (code !== 0 || stderr.includes('if the command is killed')) throw new Error(`${line}: ${stderr}`)
    }
    let version = 0
    const figures = await rounds(quick ? 1 : 3, 0, async (collect) => {
      for (const { what, line, isChanging } of CASES) {
        const seconds: number[] = []
        for (let call = 0; call < (quick ? 1 : CALLS_PER_ROUND); call++) {
          if (isChanging) writeRelease(cwd, ++version)
          seconds.push(await timeSeconds(() => run(line)))
        }
        collect.add('flotilla', what, 's', median(seconds))
      }
    })
    return { figures, notes: [`each run is the median of ${CALLS_PER_ROUND} calls`, 'the pods are simulated'] }
  },
}
