/**
 * Fault injection for the machines of a running `up`. Use `await using faults = labFaults(product)`, or call
 * `faults.restore()` in `after` before stopping the product. Every method is idempotent and resolves once the fault is
 * in effect or removed. Requires `FAULT_REQUIREMENTS` (requirements.ts).
 */
import { setTimeout as delay } from 'node:timers/promises'
import { findHierarchies, setFrozen } from '../../../bin/lab/cgroups.ts'
import { type ExecOptions, execIn } from '../../../bin/lab/machine.ts'
import { type LabNames, labNames } from '../../../bin/lab/names.ts'
import type { CommandResult } from '../../../lib/os/command.ts'
import type { Product } from '../processes/product.ts'
import { until } from '../until.ts'
import { type DiskFaults, diskFaults } from './lab-disk-faults.ts'
import { type NetworkFaults, networkFaults } from './lab-network-faults.ts'
import { findInitPid } from './traces.ts'

export type { Cut } from './lab-network-faults.ts'
export const FAULT_REQUIREMENTS = ['lab', 'nftables'] as const

/** Sleeps for the duration of a fault. Use it only when the duration is the subject of the test. */
export function holdFault(ms: number): Promise<void> {
  return delay(ms)
}

export interface LabFaults extends AsyncDisposable, NetworkFaults, DiskFaults {
  /** Runs a program as root without the agent, and returns any exit status. Rejects while the machine is off. */
  exec(machine: string, argv: readonly string[], options?: ExecOptions): Promise<CommandResult>
  /** Runs a shell script on the machine and returns its trimmed output. Rejects on failure. */
  inside(machine: string, script: string, options?: ExecOptions): Promise<string>
  /** Suspends every process of the machine. */
  freeze(machine: string): Promise<void>
  thaw(machine: string): Promise<void>
  /** Simulates power loss by killing PID 1. `up` boots the machine again after 15 s. */
  killMachine(machine: string): Promise<void>
  /** Resolves when PID 1 of the next boot exists. `abrupt` skips the clean shutdown. */
  reboot(machine: string, options?: { readonly abrupt?: boolean }): Promise<void>
  /** Signals only the agent process. systemd restarts it after 1 s. */
  killAgent(machine: string): Promise<void>
  stopAgent(machine: string): Promise<void>
  continueAgent(machine: string): Promise<void>
  killDbus(machine: string): Promise<void>
  /** Sends SIGSTOP to `up`, including the API server and controllers. The machines keep running. */
  pauseControlPlane(): void
  resumeControlPlane(): void
  /** Undoes all lasting faults: partitions, frozen machines, stopped agents, full disks and a paused control plane. */
  restore(): Promise<void>
}

const AGENT = 'flotilla-agent.service'
const BOOT_TIMEOUT_MS = 30_000

interface Lasting {
  readonly frozen: Set<string>
  readonly stoppedAgents: Set<string>
}

export function labFaults(product: Pick<Product, 'dataDir' | 'process'>): LabFaults {
  const broken: Lasting = { frozen: new Set(), stoppedAgents: new Set() }
  const names = labNames(product.dataDir)
  const exec: LabFaults['exec'] = (machine, argv, options) => execOn(product.dataDir, names, machine, argv, options)
  const inside: LabFaults['inside'] = (machine, script, options) => must(exec, machine, script, options)
  const network = networkFaults(names)
  const disk = diskFaults(inside)
  const lastingVerbs = { ...freezing(names, broken), ...agentSignals(inside, broken) }
  const pauseControlPlane = () => void process.kill(product.process.pid, 'SIGSTOP')
  const resumeControlPlane = () => void process.kill(product.process.pid, 'SIGCONT')
  async function restore(): Promise<void> {
    resumeControlPlane()
    // A machine that went down has no faults left and rejects attempts to undo them.
    await Promise.allSettled([...broken.frozen].map(lastingVerbs.thaw))
    await Promise.allSettled([...broken.stoppedAgents].map(lastingVerbs.continueAgent))
    await network.healAll()
    await disk.emptyAll()
  }
  return {
    exec,
    inside,
    ...network,
    ...disk,
    ...lastingVerbs,
    ...ends(product.dataDir, inside),
    pauseControlPlane,
    resumeControlPlane,
    restore,
    [Symbol.asyncDispose]: restore,
  }
}

async function execOn(
  dataDir: string,
  names: Promise<LabNames>,
  machine: string,
  argv: readonly string[],
  options: ExecOptions = {},
): Promise<CommandResult> {
  const pid = await findInitPid(dataDir, machine)
  if (pid === undefined) throw new Error(`${machine} is off`)
  const [hierarchies, known] = await Promise.all([findHierarchies(), names])
  return execIn({ names: known, machine, hierarchies, pid }, argv, options)
}

async function must(exec: LabFaults['exec'], machine: string, script: string, options?: ExecOptions): Promise<string> {
  const { code, stdout, stderr } = await exec(machine, ['bash', '-c', script], options)
  if (code !== 0) throw new Error(`${machine}: ${script}: ended with ${code}: ${stderr}${stdout}`)
  return stdout.trim()
}

function freezing(names: Promise<LabNames>, { frozen }: Lasting): Pick<LabFaults, 'freeze' | 'thaw'> {
  const set = async (machine: string, isFrozen: boolean) =>
    setFrozen(await findHierarchies(), await names, machine, isFrozen)
  return {
    freeze: async (machine) => {
      frozen.add(machine)
      await set(machine, true)
    },
    thaw: async (machine) => {
      await set(machine, false)
      frozen.delete(machine)
    },
  }
}

type Inside = LabFaults['inside']
type AgentSignals = Pick<LabFaults, 'killAgent' | 'stopAgent' | 'continueAgent' | 'killDbus'>

function agentSignals(inside: Inside, { stoppedAgents }: Lasting): AgentSignals {
  const signal = async (machine: string, name: string, unit = AGENT) =>
    void (await inside(machine, `systemctl kill --kill-whom=main --signal=${name} ${unit}`))
  return {
    killAgent: (machine) => signal(machine, 'KILL'),
    killDbus: (machine) => signal(machine, 'KILL', 'dbus.service'),
    stopAgent: async (machine) => {
      stoppedAgents.add(machine)
      await signal(machine, 'STOP')
    },
    continueAgent: async (machine) => {
      await signal(machine, 'CONT')
      stoppedAgents.delete(machine)
    },
  }
}

function ends(dataDir: string, inside: Inside): Pick<LabFaults, 'killMachine' | 'reboot'> {
  const first = (machine: string) => findInitPid(dataDir, machine)
  const known = async (machine: string): Promise<number> => {
    const pid = await first(machine)
    if (pid === undefined) throw new Error(`${machine} is off`)
    return pid
  }
  return {
    killMachine: async (machine) => {
      const pid = await known(machine)
      process.kill(pid, 'SIGKILL')
      await until(async () => (await first(machine)) !== pid, { what: `${machine} dead` })
    },
    reboot: async (machine, { abrupt = false } = {}) => {
      const pid = await known(machine)
      // The reboot can interrupt the response, so success is detected by the next boot.
      await inside(machine, `systemctl reboot ${abrupt ? '--force --force' : ''}`).catch(() => undefined)
      const next = async () => {
        const now = await first(machine)
        return now !== undefined && now !== pid
      }
      await until(next, { what: `${machine} booting again`, timeoutMs: BOOT_TIMEOUT_MS })
    },
  }
}
