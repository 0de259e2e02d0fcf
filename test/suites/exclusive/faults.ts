/** Faults for an exclusive unit, by name. Each resolves when the fault is over, with the unit on any machine. */
import { setTimeout as delay } from 'node:timers/promises'
import { Machine } from '../../../crds/machine/machine.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import type { Random } from '../../support/inputs/random.ts'
import type { Cut, LabFaults } from '../../support/lab/lab-faults.ts'
import { createLabInspector } from '../../support/lab/lab-inspector.ts'
import type { Product } from '../../support/processes/product.ts'
import { until } from '../../support/until.ts'
import { TICKER, UNIT } from './ticker.ts'

export interface Stage {
  readonly product: Product
  readonly faults: LabFaults
  readonly machines: readonly string[]
  readonly random: Random
  readonly leaseMs: number
  /** Where the unit is when the round begins. */
  readonly holder: string
  /** Records when the holder lost contact, in seconds on the shared clock. */
  readonly lost: (atS: number) => void
}

type Fault = (stage: Stage) => Promise<void>

const CHANGE_TIMEOUT_MS = 20_000
const SETTLE_TIMEOUT_MS = 30_000

export const FAULTS: Readonly<Record<string, Fault>> = {
  'cut in': (stage) => cutOff(stage, 'in'),
  'cut out': (stage) => cutOff(stage, 'out'),
  'cut both': (stage) => cutOff(stage, 'both'),
  'cut for a while': async ({ faults, holder, random, leaseMs }) => {
    await faults.cut(holder, random.pick(['in', 'out', 'both'] as const))
    await delay(random.next() * leaseMs * 1.5)
    await faults.heal(holder)
  },
  'agent killed': ({ faults, holder }) => faults.killAgent(holder),
  'agent killed, then cut': async (stage) => {
    await stage.faults.killAgent(stage.holder)
    await cutOff(stage, 'both')
  },
  'agent stopped': async (stage) => {
    await stage.faults.stopAgent(stage.holder)
    stage.lost(nowS())
    await moved(stage)
    await stage.faults.continueAgent(stage.holder)
  },
  'agent stopped while systemd reloads': async (stage) => {
    await stage.faults.stopAgent(stage.holder)
    stage.lost(nowS())
    await reloadSlowly(stage)
    await moved(stage)
    await reloaded(stage)
    await stage.faults.continueAgent(stage.holder)
  },
  'systemd reloads': keepsRunning(async (stage) => {
    await reloadSlowly(stage)
    await reloaded(stage)
  }),
  /** systemd accepts a job between two reloads, but runs it only when no request is waiting. */
  'systemd reloads repeatedly': keepsRunning(async (stage) => {
    await installSlowGenerator(stage, stage.leaseMs / 3)
    const reloads = 'for i in 1 2 3; do systemctl daemon-reload; done'
    await stage.faults.inside(stage.holder, `${reloads} & ${reloads}; wait`, { timeoutMs: CHANGE_TIMEOUT_MS })
    await reloaded(stage)
  }),
  'agent stopped for a while': async ({ faults, holder, random, leaseMs }) => {
    await faults.stopAgent(holder)
    await delay(random.next() * leaseMs * 1.5)
    await faults.continueAgent(holder)
  },
  'machine killed': async (stage) => {
    await stage.faults.killMachine(stage.holder)
    await moved(stage)
  },
  'control plane paused': async ({ faults, random, leaseMs }) => {
    faults.pauseControlPlane()
    await delay(random.next() * leaseMs * 2)
    faults.resumeControlPlane()
  },
  'rebooted while the control plane is away': async ({ faults, holder, leaseMs }) => {
    await faults.cutControlPlane()
    await faults.reboot(holder, { abrupt: true })
    await delay(leaseMs)
    const state = await faults.inside(holder, `systemctl is-active ${UNIT} || true`)
    if (state === 'active') throw new Error(`${holder} started it without asking anybody`)
    await faults.healAll()
  },
  'D-Bus killed, then cut': async (stage) => {
    await stage.faults.killDbus(stage.holder)
    await cutOff(stage, 'both')
  },
  'rebound by hand': (stage) => rebind(stage),
  'rebound by hand while cut off': async (stage) => {
    await stage.faults.cut(stage.holder, 'both')
    await rebind(stage)
    await moved(stage)
    await stage.faults.heal(stage.holder)
  },
  'deleted and made anew': (stage) => recreate(stage),
  'deleted and made anew while cut off': async (stage) => {
    await stage.faults.cut(stage.holder, 'both')
    await recreate(stage)
    await stage.faults.heal(stage.holder)
  },
  'inactive and launched again': async (stage) => {
    await patch(stage, { desiredState: 'inactive' })
    await patch(stage, { desiredState: 'launched' })
  },
  'not exclusive for a moment': async (stage) => {
    await patch(stage, { failover: 'reschedule' })
    await patch(stage, { failover: 'exclusive' })
  },
}

const GENERATOR = '/run/systemd/system-generators/slow'

/** Wraps a fault that leaves the lease valid, so that the unit must not be stopped. */
function keepsRunning(fault: Fault): Fault {
  return async (stage) => {
    const { holder, invocation } = await stableRun(stage)
    await fault({ ...stage, holder })
    await delay(stage.leaseMs / 2)
    if ((await activeInvocation(stage, holder)) === invocation) return
    const journal = await stage.faults.inside(holder, 'journalctl --no-pager --output=short-precise --lines=60')
    throw new Error(`${UNIT} was stopped on a healthy machine:\n${journal}`)
  }
}

/** Waits for a run that lasts a whole lease: the previous fault may stop the unit before its status shows it. */
function stableRun(stage: Stage): Promise<{ holder: string; invocation: string }> {
  const check = async () => {
    const holder = await settled(stage.product, stage.faults, stage.machines)
    const invocation = await activeInvocation(stage, holder)
    await delay(stage.leaseMs)
    return invocation && invocation === (await activeInvocation(stage, holder)) ? { holder, invocation } : undefined
  }
  return until(check, { what: `a stable run of ${UNIT}`, timeoutMs: SETTLE_TIMEOUT_MS })
}

async function activeInvocation({ product, faults }: Stage, machine: string): Promise<string | undefined> {
  const [run] = await createLabInspector(product, faults).runs(machine, UNIT)
  return run?.invocation
}

/** systemd handles no requests or timers while a generator runs. */
async function installSlowGenerator({ faults, holder }: Stage, durationMs: number): Promise<void> {
  const input = `#!/bin/sh\ntouch /run/reloading; sleep ${durationMs / 1_000}; rm /run/reloading\n`
  const install = `mkdir -p /run/systemd/system-generators && cat >${GENERATOR} && chmod +x ${GENERATOR}`
  await faults.inside(holder, install, { input })
}

/** Starts a reload that takes 1.5 lease durations. */
async function reloadSlowly(stage: Stage): Promise<void> {
  const { faults, holder, leaseMs } = stage
  await installSlowGenerator(stage, leaseMs * 1.5)
  await faults.inside(
    holder,
    'setsid systemctl daemon-reload >/dev/null 2>&1 & while [ ! -e /run/reloading ]; do sleep 0.01; done',
  )
}

async function reloaded({ faults, holder }: Stage): Promise<void> {
  const isOver = async () => (await faults.inside(holder, 'ls /run/reloading 2>/dev/null || true')) === ''
  await until(isOver, { what: 'the end of the reload', timeoutMs: CHANGE_TIMEOUT_MS })
  await faults.inside(holder, `rm ${GENERATOR}`)
}

export function nowS(): number {
  return Date.now() / 1_000
}

async function cutOff(stage: Stage, direction: Cut): Promise<void> {
  await stage.faults.cut(stage.holder, direction)
  stage.lost(nowS())
  await moved(stage)
  await stage.faults.heal(stage.holder)
}

async function moved({ product, holder }: Pick<Stage, 'product' | 'holder'>): Promise<void> {
  const isElsewhere = async () => {
    const { status } = await product.admin.get(Unit, UNIT)
    const hasMoved = status?.machineName !== undefined && status.machineName !== holder
    if (!hasMoved || status.systemd?.activeState !== 'active') throw new Error(JSON.stringify(status))
    return true
  }
  await until(isElsewhere, { what: `${UNIT} to run elsewhere than on ${holder}`, timeoutMs: CHANGE_TIMEOUT_MS })
}

async function rebind(stage: Stage): Promise<void> {
  await patch(stage, { machineName: stage.random.pick(stage.machines.filter((machine) => machine !== stage.holder)) })
}

async function patch({ product }: Stage, spec: Partial<Unit['spec']>): Promise<void> {
  await product.admin.patch(Unit, UNIT, { type: 'merge', body: { spec } })
}

async function recreate({ product }: Stage): Promise<void> {
  await product.admin.delete(Unit, UNIT)
  await createTicker(product)
}

/** Retries until the previous object is gone. */
export async function createTicker({ admin }: Pick<Product, 'admin'>): Promise<void> {
  const create = async () => {
    try {
      return await admin.create(Unit, { metadata: { name: UNIT }, spec: { content: TICKER, failover: 'exclusive' } })
    } catch (error) {
      if (isApiError(error, 409)) return undefined
      throw error
    }
  }
  await until(create, { what: `${UNIT} made anew`, timeoutMs: CHANGE_TIMEOUT_MS })
}

/** Freezes the holder until the unit runs elsewhere, then thaws it, so that both run briefly. */
export async function freeze(stage: Pick<Stage, 'product' | 'faults' | 'holder'>): Promise<void> {
  await stage.faults.freeze(stage.holder)
  await moved(stage)
  await stage.faults.thaw(stage.holder)
}

/** Waits until all machines and agents are healthy and the unit is running. Returns its machine. */
export async function settled(
  { admin }: Pick<Product, 'admin'>,
  { inside }: Pick<LabFaults, 'inside'>,
  machines: readonly string[],
): Promise<string> {
  const check = async () => {
    const { items } = await admin.list(Machine)
    const { spec, status } = await admin.get(Unit, UNIT)
    const isWhole =
      hasCondition(status, 'Active') && status?.fencingToken !== undefined && status.machineName === spec.machineName
    if (!items.every((machine) => hasCondition(machine.status, 'Ready')) || !isWhole)
      throw new Error(JSON.stringify({ bound: spec.machineName, status }))
    await Promise.all(machines.map((machine) => inside(machine, 'systemctl is-active --quiet flotilla-agent.service')))
    return status.machineName
  }
  return until(check, { what: `${UNIT} active and every machine Ready`, timeoutMs: SETTLE_TIMEOUT_MS })
}

type Status = { readonly conditions?: readonly { readonly type: string; readonly status: string }[] | undefined }

function hasCondition(status: Status | undefined, type: string): boolean {
  return status?.conditions?.some((condition) => condition.type === type && condition.status === 'True') ?? false
}
