/** Rebalances by one eviction at a time. It marks no machine and keeps no state, so it may stop at any point. */
import { setTimeout as delay } from 'node:timers/promises'
import { Pod, Unit } from '../../crds/index.ts'
import { EVICT_FROM_ANNOTATION } from '../../crds/machine/drain.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { controllerUid } from '../../lib/workloads/owner-references.ts'
import { isReady } from '../../lib/workloads/pod-state.ts'
import { FLEET_KINDS, SimulatedFleet, type Workload } from '../simulated-fleet.ts'
import { findMove, isWorkloadReady, type Move } from './plan.ts'

export interface RebalanceOptions {
  readonly client: Pick<ApiClient, 'get' | 'list' | 'patch' | 'post'>
  readonly signal: AbortSignal
  readonly dryRun?: boolean | undefined
  /** How long a moved workload may take to become ready. */
  readonly timeoutMs: number
  /** Called before each move, and then with the machine on which it ended. Throwing stops the rebalance. */
  readonly onMove: (move: Move, landedOn?: string) => unknown
}

/** The rebalance gave up, and repeating it at once would not help. */
export class RebalanceError extends Error {}

const POLL_MS = 500

/** Resolves with the workloads that were not allowed to move, and why. */
export async function rebalance(options: RebalanceOptions): Promise<Record<string, string>> {
  const { client, signal, dryRun, onMove } = options
  const list = () => FLEET_KINDS.map(async (kind) => [kind, (await client.list(kind, { signal })).items] as const)
  const observe = async () => new SimulatedFleet().load(await Promise.all(list()), signal)
  let fleet = await observe()
  for (let left = 2 * fleet.workloads.size; left >= 0; left--) {
    const { move, kept } = await findMove(fleet)
    if (move === undefined) return kept
    await onMove(move)
    const landedOn = dryRun ? move.to : await carryOut(options, move)
    await onMove(move, landedOn)
    if (landedOn === move.from)
      throw new RebalanceError(`${move.group[0]?.name} was placed on ${landedOn} again; nothing more is moved`)
    if (dryRun) for (const each of move.group) fleet.bind(each, move.to)
    else fleet = await observe()
  }
  throw new RebalanceError('the fleet does not settle; check for placement rules that contradict each other')
}

/** The API server and the drain controller enforce the budgets again. */
async function carryOut({ client, signal, timeoutMs }: RebalanceOptions, { group, from }: Move): Promise<string> {
  const [first] = group as [Workload]
  const { name, namespace = '', uid } = (first.pod ?? first.unit).metadata
  const mark = (value: string | null) =>
    client.patch(Unit, name, {
      type: 'merge',
      body: { metadata: { annotations: { [EVICT_FROM_ANNOTATION]: value } } },
      signal,
    })
  const body = { kind: 'Eviction', metadata: { name, namespace }, deleteOptions: { preconditions: { uid } } }
  await (first.pod ? client.post(Pod, name, { namespace, subresource: 'eviction', body, signal }) : mark(from))
  const findMachine = async ({ unit, pod, replicas }: Workload): Promise<string | undefined> => {
    if (!pod) {
      const now = await client.get(Unit, unit.metadata.name, { signal })
      const isMoved = now.metadata.generation !== unit.metadata.generation && isWorkloadReady({ unit: now, pod })
      return isMoved ? now.spec.machineName : undefined
    }
    const isNew = (it: Pod) => replicas.every((each) => each.unit.metadata.uid !== it.metadata.uid)
    const { items } = await client.list(Pod, { namespace, signal })
    return items.find((it) => controllerUid(it) === controllerUid(pod) && isNew(it) && isReady(it))?.spec.nodeName
  }
  for (const endMs = performance.now() + timeoutMs; performance.now() < endMs; await delay(POLL_MS, 0, { signal })) {
    const machines = await Promise.all(group.map(findMachine))
    if (machines[0] && machines.every(Boolean)) return machines[0]
  }
  if (!first.pod) await mark(null)
  throw new RebalanceError(`${first.name} has no ready replacement after ${timeoutMs / 1_000} s; nothing more is moved`)
}
