/** Evaluates the updater's health gates on a host whose Flotilla package has just been upgraded. */

import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Lease, Machine } from '../../crds/index.ts'
import type { CheckSettings, Workload } from '../../lib/domain/update/health-gates.ts'
import { run } from '../../lib/os/command.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import packageFile from '../../package.json' with { type: 'json' }
import { type Health, machineHealth } from './health.ts'
import { failedUnits, systemBus } from './system-bus.ts'

/** The fleet's view of the host. */
export interface FleetQueries {
  readonly getMachine: (name: string) => Promise<Machine>
  readonly getLease: (machine: string) => Promise<Lease>
  readonly listWorkloads: () => Promise<readonly Workload[]>
  /** Rejects unless an API server is ready. */
  readonly pingServer: (signal: AbortSignal) => Promise<void>
  /** Returns why the controllers have no healthy leader, or undefined if they have one. Never rejects. */
  readonly findLeaderProblem: () => Promise<string | undefined>
}

const CHECK_INTERVAL_MS = 1_000

/** Reads the files that upgrade-host.sh wrote before it installed the package. */
export async function readCheckSettings(directory: string): Promise<CheckSettings> {
  const settings = JSON.parse(await readFile(join(directory, 'check.json'), 'utf8')) as CheckSettings
  settings.before.failedUnits = (await readFile(join(directory, 'failed-units'), 'utf8')).split('\n')
  return settings
}

/**
 * Returns true once all checks have passed for the soak time, and false if aborted. Rejects with a failure that
 * outlasts its timeout.
 */
export async function waitUntilHealthy(
  settings: CheckSettings,
  fleet: FleetQueries,
  signal: AbortSignal,
): Promise<boolean> {
  const health = createHostHealth(fleet, settings.machine)
  const findFailure = async (): ReturnType<Health['findFailure']> => {
    const failure = await health.findFailure(settings, signal)
    if (failure || !settings.isServer) return failure
    const reason = await fleet.findLeaderProblem()
    return reason === undefined ? undefined : { reason, timeoutMs: settings.timeoutMs }
  }
  const startMs = performance.now()
  let healthySinceMs: number | undefined
  while (await sleep(systemClock, CHECK_INTERVAL_MS, signal)) {
    const failure = await findFailure()
    if (failure) {
      if (performance.now() - startMs > failure.timeoutMs) throw new Error(failure.reason)
      healthySinceMs = undefined
      continue
    }
    healthySinceMs ??= performance.now()
    const endMs = Math.max(healthySinceMs + settings.soakMs, startMs + (settings.minimumMs ?? 0))
    if (performance.now() >= endMs) return true
  }
  return false
}

function createHostHealth(fleet: FleetQueries, machine: string | undefined): Health {
  return machineHealth({
    driver: {
      observe: async ([unit = '']) => {
        const { stdout } = await run('systemctl', ['is-active', unit])
        return new Map([[unit, { activeState: stdout.trim() }]])
      },
    },
    failedUnits: () => failedUnits(systemBus()),
    workloads: fleet.listWorkloads,
    conditions: async () => {
      if (machine === undefined) return []
      const { status } = await fleet.getMachine(machine)
      if (
        status?.agentVersion !== packageFile.version ||
        !(await isRenewedByRunningAgent(await fleet.getLease(machine)))
      )
        throw new Error('the new agent has not reported to a server')
      return status.conditions ?? []
    },
    awaitedPods: () => undefined,
    pingServer: fleet.pingServer,
  })
}

/** After a rebuild, the version does not distinguish the new agent's reports. Both times are from this host's clock. */
async function isRenewedByRunningAgent(lease: Lease): Promise<boolean> {
  const { stdout } = await run('systemctl', ['show', '-P', 'ExecMainStartTimestampMonotonic', 'flotilla-agent'])
  const nowMicroseconds = Number(process.hrtime.bigint() / 1_000n)
  const agentAgeMs = (nowMicroseconds - Number(stdout)) / 1_000
  const renewalAgeMs = Date.now() - Date.parse(lease.spec?.renewTime ?? '')
  return renewalAgeMs < agentAgeMs
}
