/** Removes the slices that the agent of `up --here` has created on this host. */
import { join } from 'node:path'
import { run } from '../../lib/os/command.ts'
import { WORKLOAD_SLICE } from '../../lib/os/slices.ts'
import { openCgroups } from '../../node-agent/stats/cgroups.ts'
import type { UnitDriver } from '../../node-agent/units/driver.ts'
import { removeSlices } from '../../node-agent/units/systemd/slices.ts'

/** Keeps them if the installed agent runs, or if they have processes. An agent that starts later recreates them. */
export async function removeUnusedSlices({ slices }: Pick<UnitDriver, 'slices'>): Promise<void> {
  if (slices === undefined) return
  const { code } = await run('systemctl', ['--quiet', 'is-active', 'flotilla-agent.service'], { env: process.env })
  const isAgentRunning = code === 0
  const processes = openCgroups().listProcesses(() => join(slices.root, WORKLOAD_SLICE))
  if (!isAgentRunning && processes.length === 0) await removeSlices()
}
