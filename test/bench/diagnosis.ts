/** Measures how long a user waits for the diagnosis of a large fleet, also when the server has just started. */
import { join } from 'node:path'
import { DIAGNOSIS_PATH, type FleetReport } from '../../lib/domain/diagnosis/report.ts'
import { runProcess } from '../support/processes/process.ts'
import { tempDir } from '../support/temp-dir.ts'
import { bundle } from './flotilla/bundle.ts'
import { call } from './flotilla/call.ts'
import { startBenchFleet } from './flotilla/running.ts'
import { type FleetSize, storeFleet } from './flotilla/stored-fleet.ts'
import { atMost, type Benchmark } from './harness/figure.ts'
import { collector, countRounds } from './harness/rounds.ts'

const WHOLE: FleetSize = { machines: 1_000, units: 10_000, deployments: 20_000, services: 2_000, failing: 100 }
const SHORT: FleetSize = { machines: 20, units: 100, deployments: 200, services: 20, failing: 5 }
const TARGET = atMost(1_000)

export const diagnosis: Benchmark = {
  name: 'diagnosis',
  asks: `time to diagnose ${WHOLE.machines} machines and ${WHOLE.units + WHOLE.deployments} workloads, ${WHOLE.failing} of them failing`,
  async run({ quick, report: progress }) {
    const size = quick ? SHORT : WHOLE
    const dataDir = tempDir()
    progress('storing the fleet')
    await storeFleet(dataDir, size)
    const collect = collector()
    const time = async (what: string, work: () => Promise<void>) => {
      const startMs = performance.now()
      await work()
      collect.add('flotilla', what, 'ms', performance.now() - startMs, TARGET)
    }
    const run = async (expected: string, ...args: string[]) => {
      const env = { KUBECONFIG: join(dataDir, 'kubeconfig') }
      const { stdout, stderr } = await runProcess([process.execPath, bundle(), ...args], { env })
      if (!stdout.includes(expected))
        throw new Error(`flotilla ${args.join(' ')} did not print "${expected}": ${stderr}${stdout}`)
    }
    const status = () => run('exited with code 1', 'status', '--check')
    {
      await using _server = await startBenchFleet(['server'], dataDir)
      await time('flotilla status, first after a server start', status)
    }
    await using server = await startBenchFleet(['server'], dataDir)
    const report = async () => {
      const { problems } = (await call(server.api, 'GET', DIAGNOSIS_PATH)) as FleetReport
      const found = problems.filter(({ object }) => object.kind === 'Deployment').length
      if (found !== size.failing) throw new Error(`the diagnosis found ${found} of ${size.failing} failing Deployments`)
    }
    await time('API request, first after a server start', report)
    for (let round = 0; round < countRounds(quick ? 1 : 5); round++) {
      await time('API request', report)
      await time('flotilla status', status)
      await time('flotilla why deployment', () => run('exited with code 1', 'why', 'deployment/team-0/app-0'))
    }
    const notes = [
      `${size.units} units, ${size.deployments} Deployments with a ReplicaSet and a pod each, and ${size.services} Services`,
      'the objects are stored with their statuses, and no agents run, so reading logs fails at once',
      'the commands include starting Node.js and loading the CLI',
    ]
    return { figures: collect.figures(), notes }
  },
}
