/** The facts about a host that its Machine does not report. */

import { inspectDocker, type RunScript } from '../install/live-restore/enable.ts'
import type { DockerState } from '../install/live-restore/plan.ts'
import { loadScript, parseFields, parseList } from '../install/remote/scripts.ts'

export interface Hardware {
  readonly cores: number
  readonly memoryGiB: number
  /** The size of the file system that holds the data directory. */
  readonly diskGiB: number
}

/** A fact that the host could not determine is undefined. */
export interface Host {
  readonly hardware: Hardware | undefined
  readonly isServer: boolean
  /** False for a machine of `flotilla up`, and for an agent that was started by hand. */
  readonly isInstalled: boolean
  /** Flotilla's services that run now, but would not start after a reboot. */
  readonly disabledServices: readonly string[]
  /** Of the running agent. */
  readonly nodeVersion: string | undefined
  readonly isClockSynchronized: boolean | undefined
  /** The state of unattended-upgrades. Undefined without apt. */
  readonly apt: { readonly installsUpdates: boolean; readonly rebootsItself: boolean } | undefined
}

const KIB_PER_GIB = 2 ** 20

export async function inspectHost(run: RunScript): Promise<Host> {
  const output = await run(loadScript('inspect-production'))
  const fields = parseFields(output)
  const services = parseList(output, 'activeService')
  const hardware = {
    cores: Number(fields.cores),
    memoryGiB: Number(fields.memoryKiB) / KIB_PER_GIB,
    diskGiB: Number(fields.diskKiB) / KIB_PER_GIB,
  }
  const apt = { installsUpdates: fields.installsUpdates === 'true', rebootsItself: fields.rebootsItself === 'true' }
  return {
    hardware: Object.values(hardware).every(Number.isFinite) ? hardware : undefined,
    isServer: services.includes('flotilla-server'),
    isInstalled: services.includes('flotilla-agent') && fields.hasPackagedUnit === 'true',
    disabledServices: parseList(output, 'disabledService'),
    nodeVersion: fields.nodeVersion,
    isClockSynchronized: fields.clockSynchronized ? fields.clockSynchronized === 'yes' : undefined,
    apt: fields.hasApt ? apt : undefined,
  }
}

/** Rejects if Docker is waiting for its first client, because a query would start it. */
export async function inspectRunningDocker(run: RunScript): Promise<DockerState | undefined> {
  const [socket, service] = (await run('systemctl is-active docker.socket docker.service || true')).split('\n')
  if (socket === 'active' && service !== 'active') throw new Error('Docker starts on demand, and is not running')
  return await inspectDocker(run)
}
