/** Injects the faults of a schedule into this run's hosts, and records when each was in effect. */
import { setTimeout as delay } from 'node:timers/promises'
import { labNames } from '../../bin/lab/names.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { type Cut, networkFaults } from '../support/lab/lab-network-faults.ts'
import { until } from '../support/until.ts'
import type { InjectedFault } from './evidence.ts'
import type { SoakFleet } from './fleet.ts'
import { findDaemons } from './processes.ts'
import { nowS } from './records.ts'
import { type FaultKind, SERVERS, type Step } from './schedule.ts'

export interface Injector {
  readonly injected: readonly InjectedFault[]
  /** Resolves when the last fault has been removed. */
  play(steps: readonly Step[]): Promise<void>
}

type Hosts = Pick<SoakFleet, 'lab' | 'dataDir' | 'host' | 'disk'>
type Undo = () => unknown
/** Rejects if the target does not exist at the moment, as during a reboot. */
type Fault = (host: string) => Promise<Undo>

/** A starved process runs for 5% of the time. */
const STARVED = { stoppedMs: 380, runningMs: 20 }
const NOTHING: Undo = () => undefined

function processFaults({ lab }: Hosts) {
  const signaler = (host: string, role: string) => {
    const daemon = findDaemons(lab).find((each) => each.host === host && each.role === role)
    if (daemon === undefined) throw new Error(`${role} is not running`)
    let hasExited = false
    return (signal: NodeJS.Signals) => {
      try {
        if (!hasExited) process.kill(daemon.pid, signal)
      } catch {
        hasExited = true
      }
    }
  }
  return {
    kill: (role: string) => async (host: string) => {
      signaler(host, role)('SIGKILL')
      return NOTHING
    },
    freeze: (role: string) => async (host: string) => {
      const send = signaler(host, role)
      send('SIGSTOP')
      return () => send('SIGCONT')
    },
    starve: (role: string) => async (host: string) => {
      const send = signaler(host, role)
      let isOver = false
      const throttle = async () => {
        while (!isOver) {
          send('SIGSTOP')
          await delay(STARVED.stoppedMs)
          send('SIGCONT')
          await delay(STARVED.runningMs)
        }
      }
      const throttling = throttle()
      return () => {
        isOver = true
        return throttling
      }
    },
  }
}

function diskFaults({ host, disk }: Hosts) {
  /** Only a new mount repairs such a disk, so the fault ends with a power cycle. */
  const breakDisk = (fault: 'makeReadOnly' | 'fail') => async (name: string) => {
    await disk(name)[fault]()
    return async () => {
      await disk(name).cutPower()
      await host(name).start()
    }
  }
  return {
    'read-only disk': breakDisk('makeReadOnly'),
    'fail disk': breakDisk('fail'),
    'hang disk': async (name: string) => {
      await disk(name).hang()
      return () => disk(name).thaw()
    },
    'fill disk': async (name: string) => {
      await disk(name).fill()
      const empty = async (): Promise<boolean> => {
        await disk(name).empty()
        return true
      }
      // The host may be rebooting for an update.
      return () => until(empty, { what: `free space on ${name}`, timeoutMs: 30_000 })
    },
  }
}

async function createFaults(fleet: Hosts): Promise<Record<FaultKind, Fault>> {
  const { host, disk } = fleet
  const { kill, freeze, starve } = processFaults(fleet)
  const network = networkFaults(labNames(fleet.dataDir))
  // Looks up the bridge ports while all hosts are up.
  for (const { name } of fleet.lab.machines()) await network.heal(name)
  const cut = (direction: Cut) => async (name: string) => {
    await network.cut(name, direction)
    return () => network.heal(name)
  }
  return {
    'power off': async (name) => {
      await disk(name).cutPower()
      return () => host(name).start()
    },
    'freeze host': async (name) => {
      // A freeze that times out may still take effect.
      await host(name).freeze().catch(NOTHING)
      return () => host(name).thaw().catch(NOTHING)
    },
    'cut in': cut('in'),
    'cut out': cut('out'),
    'cut both': cut('both'),
    // The clients and the machines still reach the host.
    'cut from servers': async (name) => {
      await host(name).isolate(SERVERS)
      return () => host(name).heal()
    },
    ...diskFaults(fleet),
    'kill server': kill('server'),
    'kill etcd': kill('etcd'),
    'kill controllers': kill('controllers'),
    'kill agent': kill('agent'),
    'kill dockerd': kill('dockerd'),
    'freeze server': freeze('server'),
    'freeze etcd': freeze('etcd'),
    'freeze controllers': freeze('controllers'),
    'freeze agent': freeze('agent'),
    'starve server': starve('server'),
    'starve etcd': starve('etcd'),
    'starve controllers': starve('controllers'),
    'starve agent': starve('agent'),
    'restart dockerd': async (name) => {
      const { code, stderr } = await host(name).exec(['systemctl', 'restart', '--no-block', 'docker'])
      if (code !== 0) throw new Error(stderr.trim())
      return NOTHING
    },
  }
}

export async function createInjector(
  fleet: Hosts,
  report: (text: string) => void,
  signal: AbortSignal,
): Promise<Injector> {
  const faults = await createFaults(fleet)
  const injected: InjectedFault[] = []
  const inject = async ({ kind, ...step }: Step, host: string): Promise<void> => {
    const forS = scaledTimeout(step.forS * 1_000) / 1_000
    const fromS = nowS()
    const undo = await faults[kind](host).catch((error: Error) =>
      report(`  ${host}: ${kind} skipped: ${error.message}`),
    )
    if (undo === undefined) return
    report(`  ${host}: ${kind}${forS > 0 ? ` for ${forS} s` : ''}`)
    try {
      await delay(forS * 1_000, undefined, { signal })
    } finally {
      await undo()
      injected.push({ kind, host, fromS, toS: nowS() })
    }
  }
  return {
    injected,
    play: async (steps) => {
      for (const step of steps) {
        await delay(step.afterS * 1_000, undefined, { signal })
        await Promise.all(step.hosts.map((host) => inject(step, host)))
      }
    },
  }
}
