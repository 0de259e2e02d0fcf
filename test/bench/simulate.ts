/** Measures `flotilla simulate failure --each`. */
import { join } from 'node:path'
import type { SimulationReport } from '../../lib/domain/workloads/simulation.ts'
import { runProcess } from '../support/processes/process.ts'
import { tempDir } from '../support/temp-dir.ts'
import { bundle } from './flotilla/bundle.ts'
import { readCpuSeconds } from './flotilla/proc.ts'
import { startBenchFleet } from './flotilla/running.ts'
import { type FleetSize, storeFleet } from './flotilla/stored-fleet.ts'
import { atMost, type Benchmark } from './harness/figure.ts'
import { collector } from './harness/rounds.ts'

const WHOLE: FleetSize = { machines: 100, units: 1_000, deployments: 2_000, services: 500, failing: 5 }
const SHORT: FleetSize = { machines: 10, units: 50, deployments: 100, services: 20, failing: 5 }

export const simulate: Benchmark = {
  name: 'simulate',
  asks: `time to simulate the loss of each of ${WHOLE.machines} machines with ${WHOLE.units + WHOLE.deployments} workloads`,
  async run({ quick, report }) {
    const size = quick ? SHORT : WHOLE
    const dataDir = tempDir()
    report('storing the fleet')
    await storeFleet(dataDir, size)
    await using server = await startBenchFleet(['server'], dataDir)
    const collect = collector()
    const env = { KUBECONFIG: join(dataDir, 'kubeconfig') }
    for (let round = 0; round < (quick ? 2 : 4); round++) {
      const cpuBefore = await readCpuSeconds(server.pid)
      const startMs = performance.now()
      const { stdout } = await runProcess([process.execPath, bundle(), 'simulate', 'failure', '--each', '-o', 'json'], {
        env,
      })
      const what = round === 0 ? 'the first simulation after a server start' : 'flotilla simulate failure --each'
      collect.add('flotilla', what, 'ms', performance.now() - startMs, atMost(5_000))
      collect.add(
        'flotilla',
        `${what}: the server's CPU time`,
        'ms',
        1_000 * ((await readCpuSeconds(server.pid)) - cpuBefore),
      )
      const findings = (JSON.parse(stdout) as SimulationReport).results.flatMap((result) => result.findings)
      const moves = findings.filter(({ effect }) => effect === 'moves').length
      if (moves !== size.units + size.deployments) throw new Error(`the simulation moved only ${moves} workloads`)
    }
    const notes = [
      `${size.units} units, ${size.deployments} Deployments with a pod each, and ${size.services} Services, without affinity or spread rules`,
      'the objects are stored with their statuses, and no agents run; the times include starting Node.js',
    ]
    return { figures: collect.figures(), notes }
  },
}
