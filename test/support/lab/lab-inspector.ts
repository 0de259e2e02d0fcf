/** Reads unit state from both systemd and the API for the machines of a running `up`. */

import { MACHINE_LEASES } from '../../../crds/group.ts'
import { Lease } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import type { Product } from '../processes/product.ts'
import { until } from '../until.ts'
import type { LabFaults } from './lab-faults.ts'

export const SLEEPER = '[Service]\nExecStart=/bin/sleep infinity\n'

/** One invocation of a unit on a machine. A different invocation means a restart. */
export interface UnitInvocation {
  readonly unit: string
  readonly machine: string
  readonly invocation: string
  readonly pid: number
}

export interface LabInspector {
  create(name: string, spec?: Partial<Unit['spec']>): Promise<void>
  unit(name: string): Promise<Unit>
  /** Maps each active unit with one of these name prefixes to its machine. */
  active(...prefixes: readonly string[]): Promise<Map<string, string>>
  allActive(prefix: string, count: number, timeoutMs?: number): Promise<void>
  ready(machine: string): Promise<string | undefined>
  /** Queries systemd directly for the running units with this name prefix. */
  runs(machine: string, prefix: string): Promise<UnitInvocation[]>
  runsOn(machines: readonly string[], prefix: string): Promise<UnitInvocation[]>
  /** Resolves when each machine has renewed its lease `times` more times. */
  renewed(machines: readonly string[], times?: number): Promise<void>
}

export function activeCondition(unit: Readonly<Unit>) {
  return unit.status?.conditions?.find(({ type }) => type === 'Active')
}

export function createLabInspector({ admin }: Pick<Product, 'admin'>, faults: Pick<LabFaults, 'inside'>): LabInspector {
  const active: LabInspector['active'] = async (...prefixes) => {
    const { items } = await admin.list(Unit)
    const wanted = items.filter(({ metadata }) => prefixes.some((prefix) => metadata.name.startsWith(prefix)))
    return new Map(wanted.filter(isActiveInPlace).map(({ metadata, spec }) => [metadata.name, spec.machineName ?? '']))
  }
  const runs: LabInspector['runs'] = async (machine, prefix) =>
    runsIn(machine, await faults.inside(machine, `systemctl show -p ${PROPERTIES} '${prefix}*'`))
  const leaseVersion = async (machine: string) =>
    (await admin.get(Lease, machine, { namespace: MACHINE_LEASES })).metadata.resourceVersion
  return {
    create: async (name, spec = {}) =>
      void (await admin.create(Unit, { metadata: { name }, spec: { content: SLEEPER, ...spec } })),
    unit: (name) => admin.get(Unit, name),
    active,
    allActive: async (prefix, count, timeoutMs = 10_000) =>
      void (await until(async () => (await active(prefix)).size === count, { what: `${prefix}* active`, timeoutMs })),
    ready: async (machine) =>
      (await admin.get(Machine, machine)).status?.conditions?.find(({ type }) => type === 'Ready')?.status,
    runs,
    runsOn: async (machines, prefix) => (await Promise.all(machines.map((machine) => runs(machine, prefix)))).flat(),
    renewed: async (machines, times = 1) =>
      void (await Promise.all(machines.map((machine) => renewals(machine, times, leaseVersion)))),
  }
}

function isActiveInPlace(unit: Readonly<Unit>): boolean {
  return activeCondition(unit)?.status === 'True' && unit.status?.machineName === unit.spec.machineName
}

const PROPERTIES = 'Id,ActiveState,InvocationID,MainPID'

/** Blocks of KEY=value lines with an empty line between. */
function runsIn(machine: string, text: string): UnitInvocation[] {
  const blocks = text.split('\n\n').map((block) => new Map(block.split('\n').map((line) => pair(line))))
  return blocks
    .filter((block) => block.get('ActiveState') === 'active')
    .map((block) => ({
      unit: block.get('Id') ?? '',
      machine,
      invocation: block.get('InvocationID') ?? '',
      pid: Number(block.get('MainPID') ?? 0),
    }))
    .toSorted((one, other) => (one.unit < other.unit ? -1 : 1))
}

function pair(line: string): [string, string] {
  const at = line.indexOf('=')
  return [line.slice(0, at), line.slice(at + 1)]
}

const RENEWAL_TIMEOUT_MS = 15_000

async function renewals(machine: string, times: number, version: (machine: string) => Promise<string | undefined>) {
  const seen = new Set([await version(machine)])
  const enough = async () => seen.add(await version(machine)).size > times
  await until(enough, { what: `${machine} to renew its lease`, timeoutMs: RENEWAL_TIMEOUT_MS })
}
