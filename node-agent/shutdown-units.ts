/** Transient units that exist only to put a shutdown into the right order. */
import type { Logger } from 'pino'
import { run, runOrThrow } from '../lib/os/command.ts'
import { readTextOrEmpty } from '../lib/os/files.ts'
import { scaledTimeout } from '../lib/time/timeouts.ts'

export const AGENT_UNIT = 'flotilla-agent.service'
/** Stops after the agent, and before the services that stopping pods depend on. */
export const ORDER_UNIT = 'flotilla-pods-order.service'
/** Stops before the agent and all workloads, and at a reboot waits until traffic has left the machine. */
export const DEPARTURE_UNIT = 'flotilla-departure.service'
export const SYSTEMCTL_MS = 10_000

export interface ShutdownUnit {
  readonly name: string
  readonly properties: readonly string[]
}

/** An agent that was started any other way leaves the host's systemd alone. */
export function isAgentService(): boolean {
  return readTextOrEmpty('/proc/self/cgroup').includes(`/system.slice/${AGENT_UNIT}\n`)
}

/** The unit lasts until the machine shuts down. Resolves with whether it was already active. Never rejects. */
export async function ensureShutdownUnit(unit: ShutdownUnit, log: Logger, signal: AbortSignal): Promise<boolean> {
  const options = { timeoutMs: scaledTimeout(SYSTEMCTL_MS), signal }
  try {
    if ((await run('systemctl', ['is-active', unit.name], options)).code === 0) return true
    const properties = unit.properties.map((property) => `--property=${property}`)
    const flags = [`--unit=${unit.name}`, '--no-block', '--collect', '--remain-after-exit']
    await runOrThrow('systemd-run', [...flags, ...properties, 'true'], options)
  } catch (error) {
    if (!signal.aborted) log.warn({ err: error }, `${unit.name} not started: a shutdown may interrupt workloads`)
  }
  return false
}
