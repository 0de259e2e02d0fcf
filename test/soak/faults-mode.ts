/** `npm run test:soak` without `--operations`: seeded faults, judged by what the workloads recorded. */
import { type Check, JUDGES } from './checks/index.ts'
import { CONTROL_ROUNDS, CONTROLS } from './controls.ts'
import type { Evidence } from './evidence.ts'
import { startSoakFleet } from './fleet.ts'
import type { Mode, Session } from './mode.ts'
import { scheduleRounds } from './schedule.ts'
import { Soak } from './soak.ts'

async function collect(session: Session<Check>): Promise<Evidence> {
  const { seed, without } = session
  const fleet = await startSoakFleet({ ...session, restartsAgents: !without.includes('convergence') })
  const rounds = without.length > 0 ? CONTROL_ROUNDS : scheduleRounds(seed)
  const soak = new Soak(fleet, { ...session, rounds })
  return await soak.run().catch(async (error: unknown) => {
    await soak.saveObjects()
    throw error
  })
}

export const FAULTS_MODE: Mode<Check, Evidence> = {
  needs: ['lab', 'nftables', 'docker', 'etcd', 'haproxy', 'rauc', 'loop devices'],
  programs: ['xfs_io'],
  judges: JUDGES,
  controls: CONTROLS,
  logs: "each host's logs and records are in lab/machines/HOST/etc/soak",
  collect,
  describe: ({ faults }) => `${faults.length} faults injected`,
}
