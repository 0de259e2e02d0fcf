/**
 * Power control for a machine. After `reboot` it boots again with a new network namespace; after `poweroff` or a crash
 * it stays off. Operations are serialized, so a kill never interrupts a partial boot.
 */

import type { Limiter } from '../../lib/async/limiter.ts'
import { type Boot, type BootSpec, boot as bootMachine, type ExitReason } from './boot.ts'
import { setFrozen } from './cgroups.ts'

/** The subset of a pino logger that the lab uses. */
export interface LabLog {
  debug(data: object, message: string): void
  info(data: object, message: string): void
  warn(data: object, message: string): void
}

export type PowerState = 'off' | 'on' | 'frozen'

export interface Power {
  boot(): Boot | undefined
  state(): PowerState
  /** Boots the machine unless it is on. Resolves once PID 1 exists. */
  start(): Promise<void>
  /** Simulates a power loss. Resolves when all processes are dead. */
  kill(): Promise<void>
  setFrozen(frozen: boolean): Promise<void>
  /** Kills the machine permanently: `start` fails, and a pending reboot is canceled. */
  retire(): Promise<void>
  onExit(listener: (ending: ExitReason) => void): () => void
}

export interface PowerDeps {
  readonly spec: BootSpec
  readonly queue: Limiter
  /** Recreates the machine's network. */
  readonly plugIn: () => Promise<void>
  readonly log: LabLog
}

interface PowerStatus {
  boot: Boot | undefined
  frozen: boolean
  /** Set during a deliberate kill, to cancel a pending reboot. */
  killing: boolean
  retired: boolean
  readonly listeners: Set<(ending: ExitReason) => void>
}

export function power(deps: PowerDeps): Power {
  const life: PowerStatus = { boot: undefined, frozen: false, killing: false, retired: false, listeners: new Set() }
  return {
    boot: () => life.boot,
    state: () => (!life.boot ? 'off' : life.frozen ? 'frozen' : 'on'),
    start: () => deps.queue(() => bootOnce(life, deps)),
    kill: () => deps.queue(() => killNow(life, deps)),
    setFrozen: (frozen) => deps.queue(() => freezeOrThaw(life, deps, frozen)),
    retire: () => {
      life.retired = true
      return deps.queue(() => killNow(life, deps))
    },
    onExit: (listener) => {
      life.listeners.add(listener)
      return () => life.listeners.delete(listener)
    },
  }
}

async function bootOnce(life: PowerStatus, deps: PowerDeps): Promise<void> {
  const { machine } = deps.spec
  if (life.retired) throw new Error(`machine ${machine} has been removed`)
  if (life.boot) return
  await deps.plugIn()
  const boot = await bootMachine(deps.spec)
  life.boot = boot
  deps.log.debug({ machine, pid: boot.pid(), bootId: boot.bootId }, 'machine booting')
  void boot.ended.then((ending) => handleExit(life, deps, ending))
}

function handleExit(life: PowerStatus, deps: PowerDeps, ending: ExitReason): void {
  const { machine } = deps.spec
  life.boot = undefined
  life.frozen = false
  const again = ending === 'reboot' && !life.killing && !life.retired
  deps.log[ending === 'crash' && !life.killing && !life.retired ? 'warn' : 'debug']({ machine, ending }, 'machine down')
  if (again) {
    deps
      .queue(() => bootOnce(life, deps))
      .catch((error: unknown) => deps.log.warn({ machine, error: String(error) }, 'machine failed to reboot'))
  }
  for (const listener of life.listeners) listener(ending)
}

async function killNow(life: PowerStatus, deps: PowerDeps): Promise<void> {
  const { boot } = life
  if (!boot) return
  life.killing = true
  try {
    if (life.frozen) await freezeOrThaw(life, deps, false) // cgroup v1 cannot kill frozen processes
    boot.kill()
    await boot.ended
  } finally {
    life.killing = false
  }
}

async function freezeOrThaw(life: PowerStatus, { spec }: PowerDeps, frozen: boolean): Promise<void> {
  if (!life.boot) throw new Error(`machine ${spec.machine} is off`)
  await setFrozen(spec.hierarchies, spec.names, spec.machine, frozen)
  life.frozen = frozen
}
