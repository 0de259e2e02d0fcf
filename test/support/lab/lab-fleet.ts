/**
 * A fleet of lab machines, driven through kubectl, the fleet API and the CLI, and verified against each machine's
 * systemd.
 */

import { Machine } from '../../../crds/machine/machine.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { type BoundKubectl, bindKubectl } from '../clients/expect-kubectl.ts'
import { type FleetV1Response, requestFleetV1 } from '../clients/fleet-v1-client.ts'
import { type Fleetctl, fleetctl } from '../clients/fleetctl-requests.ts'
import { kubectls } from '../clients/kubectl.ts'
import { flotilla, type Product, startProduct } from '../processes/product.ts'
import { until } from '../until.ts'
import { openMachineShell } from './machine-shell.ts'

/** The state of a unit on one machine, as reported by systemd. */
export interface SystemdUnitState {
  readonly unit: string
  readonly machine: string
  readonly load: string
  readonly active: string
  readonly sub: string
}

export interface TestUnitSpec {
  /** Lines of the [X-Fleet] section. */
  readonly xFleet?: readonly string[] | string
  /** Lines of the [Service] section; it sleeps unless given. */
  readonly service?: readonly string[]
  readonly placement?: Unit['spec']['placement']
  readonly spec?: Partial<Unit['spec']>
  readonly labels?: Readonly<Record<string, string>>
}
export type TestUnitSpecs = Readonly<Record<string, TestUnitSpec>>

export interface LabFleet extends AsyncDisposable {
  readonly product: Product
  /** m1, m2, … */
  readonly machines: readonly string[]
  /** Contents of /etc/machine-id, by machine name. */
  readonly ids: Readonly<Record<string, string>>
  readonly kubectl: BoundKubectl
  readonly fleet: Fleetctl
  /** Calls the fleet API. `path` is relative to /fleet/v1/. */
  request(method: string, path: string, body?: unknown): Promise<FleetV1Response>
  /** Applies all units with one kubectl apply. */
  apply(units: TestUnitSpecs): Promise<string>
  /** Expects the apply to fail and returns kubectl's error. */
  applyRefused(units: TestUnitSpecs): Promise<string>
  setDesiredState(state: 'inactive' | 'loaded' | 'launched', ...names: readonly string[]): Promise<unknown>
  /** Deletes every unit and waits until all machines have removed them. */
  clear(): Promise<void>
  /** Runs kubectl label; `key-` removes a label. */
  label(machine: string, ...labels: readonly string[]): Promise<unknown>
  /** Runs a shell script on a machine and returns its output. */
  on(machine: string, script: string): Promise<string>
  /** Every unit that was not there when the machines booted. */
  systemdUnits(): Promise<readonly SystemdUnitState[]>
  /** The machines on which systemd has each unit active. */
  running(): Promise<Readonly<Record<string, readonly string[]>>>
  /** Waits until the API reports all units active, then returns their machines according to systemd, in order. */
  activeOn(...names: readonly string[]): Promise<string[]>
  /** Waits until the unit satisfies `condition`. */
  waitForUnit(name: string, condition: (unit: Unit) => boolean, timeoutMs?: number): Promise<Unit>
  /** Waits until the unit is unscheduled and returns the explanation from its condition. */
  waitUntilUnscheduled(name: string): Promise<string>
  /** Returns the output of `flotilla why`. */
  why(name: string): Promise<string>
  mainPid(unit: string, machine: string): Promise<string>
  /** Returns `UNIT MACHINE` for each unit on whose active state list-units and systemd disagree. */
  disagreements(): Promise<string[]>
}

const SLEEP = ['ExecStart=/bin/sleep infinity', 'TimeoutStopSec=2']
const MOVE_TIMEOUT_MS = 10_000

export const activeReason = (unit: Unit): string | undefined => findCondition(unit.status?.conditions, 'Active')?.reason
export const isActive = ({ spec, status, metadata }: Unit): boolean => {
  const active = findCondition(status?.conditions, 'Active')
  const isOwn = status?.machineName !== undefined && status.machineName === spec.machineName
  return isOwn && active?.status === 'True' && active.observedGeneration === metadata.generation
}

/** A unit file of a service that sleeps, with these lines of [X-Fleet]. */
export function buildUnitFile({ service = SLEEP, xFleet = [] }: Pick<TestUnitSpec, 'service' | 'xFleet'> = {}): string {
  const lines = typeof xFleet === 'string' ? [xFleet] : xFleet
  return `[Service]\n${service.join('\n')}\n${lines.length > 0 ? `\n[X-Fleet]\n${lines.join('\n')}\n` : ''}`
}

function listOf(units: TestUnitSpecs): string {
  const items = Object.entries(units).map(([name, { placement, spec, labels, ...text }]) => ({
    apiVersion: Unit.apiVersion,
    kind: Unit.kind,
    metadata: { name, ...(labels && { labels }) },
    spec: { content: buildUnitFile(text), ...(placement && { placement }), ...spec },
  }))
  return JSON.stringify({ apiVersion: 'v1', kind: 'List', items })
}

type Bound = Pick<LabFleet, 'product' | 'machines' | 'kubectl' | 'on'>

const LIST_UNITS = 'systemctl list-units --all --plain --full --no-legend --no-pager'

async function listUnits({ machines, on }: Bound): Promise<SystemdUnitState[]> {
  const lists = await Promise.all(machines.map((machine) => on(machine, LIST_UNITS)))
  return lists.flatMap((text, at) =>
    text.split('\n').map((line) => {
      const [unit = '', load = '', active = '', sub = ''] = line.replace(/^● /, '').trim().split(/\s+/)
      return { unit, machine: machines[at] ?? '', load, active, sub }
    }),
  )
}

const TYPES = /\.(service|socket|timer|path|target)$/
/** Prefix of Flotilla's internal units, such as those that run an `exec`. */
const PRODUCT = 'flotilla-'

/** Reads systemd's state, excluding the units that existed at boot. */
async function createSystemdReader(bound: Bound): Promise<Pick<LabFleet, 'systemdUnits' | 'running'>> {
  const own = new Set((await listUnits(bound)).map(({ unit }) => unit))
  const isOurs = ({ unit }: SystemdUnitState) => !own.has(unit) && TYPES.test(unit) && !unit.startsWith(PRODUCT)
  const systemdUnits = async () => (await listUnits(bound)).filter(isOurs)
  const running = async () => {
    const found: Record<string, string[]> = {}
    for (const { unit, machine, active } of await systemdUnits())
      if (active === 'active') found[unit] = [...(found[unit] ?? []), machine]
    return found
  }
  return { systemdUnits, running }
}

function createWaits({ product }: Bound): Pick<LabFleet, 'waitForUnit' | 'waitUntilUnscheduled'> {
  const waitForUnit: LabFleet['waitForUnit'] = (name, condition, timeoutMs = MOVE_TIMEOUT_MS) => {
    const check = async () => {
      const unit = await product.admin.get(Unit, name)
      if (!condition(unit)) throw new Error(JSON.stringify({ ...unit.spec, ...unit.status, content: '…' }))
      return unit
    }
    return until(check, { what: name, timeoutMs })
  }
  const scheduled = (unit: Unit) => findCondition(unit.status?.conditions, 'Scheduled')
  const waitUntilUnscheduled: LabFleet['waitUntilUnscheduled'] = async (name) => {
    const unit = await waitForUnit(name, (it) => !it.spec.machineName && scheduled(it)?.status === 'False')
    return scheduled(unit)?.message ?? ''
  }
  return { waitForUnit, waitUntilUnscheduled }
}

function createCommands(bound: Bound): Pick<LabFleet, 'apply' | 'applyRefused' | 'setDesiredState' | 'label' | 'why'> {
  const { product, kubectl } = bound
  const apply = (units: TestUnitSpecs) => kubectl.given(listOf(units), 'apply', '-f', '-')
  return {
    apply,
    applyRefused: (units) =>
      apply(units).then(
        (output) => Promise.reject(new Error(`was not refused: ${output}`)),
        ({ message }: Error) => message,
      ),
    setDesiredState: (state, ...names) => {
      const patch = JSON.stringify({ spec: { desiredState: state } })
      return kubectl('patch', '--type=merge', '-p', patch, ...names.map((name) => `unit/${name}`))
    },
    label: (machine, ...labels) => kubectl('label', '--overwrite', 'machine', machine, ...labels),
    why: async (name) => (await flotilla(['why', `unit/${name}`], product)).stdout,
  }
}

async function disagreements(lab: Pick<LabFleet, 'fleet' | 'ids' | 'systemdUnits'>): Promise<string[]> {
  const [states, seen] = await Promise.all([lab.fleet.listUnits(), lab.systemdUnits()])
  const machineOf = new Map(Object.entries(lab.ids).map(([machine, id]) => [id, machine]))
  const reported = states
    .filter(({ systemdActiveState }) => systemdActiveState === 'active')
    .map(({ name, machineID }) => `${name} ${machineOf.get(machineID)}`)
  const running = seen.filter(({ active }) => active === 'active').map(({ unit, machine }) => `${unit} ${machine}`)
  return [...reported.filter((each) => !running.includes(each)), ...running.filter((each) => !reported.includes(each))]
}

async function idsOf({ admin }: Product): Promise<Record<string, string>> {
  const { items } = await admin.list(Machine)
  return Object.fromEntries(items.map(({ metadata, status }) => [metadata.name, status?.machineID ?? '']))
}

export async function startLabFleet(machineCount: number, flags: readonly string[] = []): Promise<LabFleet> {
  const kubectl = (await kubectls()).at(-1)
  if (!kubectl) throw new Error('there is no kubectl')
  const product = await startProduct(['up', '--machines', String(machineCount), ...flags])
  const machines = Array.from({ length: machineCount }, (_, at) => `m${at + 1}`)
  const shells = new Map(machines.map((machine) => [machine, openMachineShell(product, machine)]))
  const on: LabFleet['on'] = (machine, script) =>
    shells.get(machine)?.run(script) ?? Promise.reject(new Error(`there is no machine ${machine}`))
  const bound: Bound = { product, machines, on, kubectl: bindKubectl(kubectl, () => product.kubeconfig) }
  const url = product.endpoints.fleetV1 ?? ''
  const systemd = await createSystemdReader(bound)
  const waits = createWaits(bound)
  const commands = createCommands(bound)
  const [ids, fleet] = [await idsOf(product), fleetctl(url)]
  return {
    ...bound,
    ...systemd,
    ...waits,
    ...commands,
    ids,
    fleet,
    disagreements: () => disagreements({ fleet, ids, systemdUnits: systemd.systemdUnits }),
    request: (method, path, body) => requestFleetV1(url, method, `/fleet/v1/${path}`, { body }),
    activeOn: async (...names) => {
      await Promise.all(names.map((name) => waits.waitForUnit(name, isActive)))
      const running = await systemd.running()
      return names.map((name) => (running[name] ?? []).join())
    },
    clear: async () => {
      await bound.kubectl('delete', 'units', '--all', '--wait=false')
      const isGone = async () => (await product.admin.list(Unit)).items.length === 0
      await until(isGone, { what: 'no unit in the API', timeoutMs: MOVE_TIMEOUT_MS })
      await until(async () => (await systemd.systemdUnits()).length === 0, {
        what: 'no unit anywhere',
        timeoutMs: MOVE_TIMEOUT_MS,
      })
    },
    mainPid: (unit, machine) => on(machine, `systemctl show -P MainPID '${unit}'`),
    [Symbol.asyncDispose]: async () => {
      await Promise.all([...shells.values()].map((shell) => shell[Symbol.asyncDispose]()))
      await product.stop()
    },
  }
}
