/** Carries out the plans of `rebuild.ts` and `separation.ts`. Reports rebuilds in the DataCopies, which tenants can read. */
import type { Pod } from '../../crds/kubernetes/index.ts'
import { DataCopy } from '../../crds/machine/data-copy.ts'
import { VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import { type Informer, keyOf } from '../../lib/client/informer.ts'
import {
  type ControllerDeps,
  createController,
  createTrigger,
  DONE,
  type Reconcile,
} from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import type { Copy } from '../../lib/domain/data-copies/copies.ts'
import { mayBeRepelled } from '../../lib/domain/workloads/other-members.ts'
import { DEFAULT_LEASE_DURATION_MS } from '../../lib/time/timeouts.ts'
import { claimNames } from '../scheduler/volume-claims.ts'
import { apply, type Context } from './apply.ts'
import type { TransferRequest } from './member-transfers.ts'
import { hasSurvivor, planRebuild } from './rebuild.ts'
import { planSeparation } from './separation.ts'

export interface RebuildOptions extends ControllerDeps {
  readonly copies: Informer<DataCopy>
  readonly pods: Informer<Pod>
  readonly leaseDurationMs?: number | undefined
}

type Observe = (namespace: string, signal: AbortSignal) => Context

/** Only the claims that have lost their data or machine, and the pods that may need a separation, are polled. */
const POLL_MS = 5_000
/** After an outage of the control plane, pods and machines look healthy until they report or their leases expire. */
const SETTLING_LEASES = 3
const MAX_MESSAGE_LENGTH = 1_000

export function createRebuilds(options: RebuildOptions, observe: Observe): Runnable {
  const { copies, leaseDurationMs = DEFAULT_LEASE_DURATION_MS, events, log } = options
  const settlingMs = SETTLING_LEASES * leaseDurationMs
  const settledAtMs = performance.now() + settlingMs
  const reconcile: Reconcile = async ({ name: key }, { signal }) => {
    const copy = copies.get(key)
    if (copy === undefined || byOpenRebuild(copy).length === 0) return DONE
    if (performance.now() >= settledAtMs) {
      const context = observe(copy.metadata.namespace ?? '', signal)
      const outageMs = Date.now() - Date.parse(copy.status?.unreachableTime ?? '')
      if (outageMs >= settlingMs) await recordSurvivor(copy, context)
      await advanceRebuild(copy, context)
    }
    return { requeueAfterMs: POLL_MS }
  }
  const warnings = { events, objectOf: copies.get }
  const controller = createController({ name: 'replica-rebuild', reconcile, warnings, log })
  const trigger = createTrigger('replica-rebuild trigger', [copies], () => {
    for (const copy of copies.inGroup(byOpenRebuild, 'open')) controller.enqueue(keyOf(copy))
  })
  return group('replica-rebuilds', [controller, trigger])
}

export function createSeparations({ pods, log }: RebuildOptions, observe: Observe): Runnable {
  const reconcile: Reconcile = async ({ name: namespace }, { signal }) => {
    const pending = pods.inGroup(byRepelledNamespace, namespace)
    if (pending.length === 0) return DONE
    const context = observe(namespace, signal)
    // One request at a time, so that two members do not count on the same free machine.
    const requests = pending.map((pod) => planSeparation(pod, context.observed))
    const request = requests.find((each) => each.create ?? each.delete)
    if (request) await submit(request, context)
    return { requeueAfterMs: POLL_MS }
  }
  const controller = createController({ name: 'replica-separation', reconcile, log })
  const isRelevant = (key: string): boolean => {
    const pod = pods.get(key)
    return pod !== undefined && mayBeRepelled(pod)
  }
  const trigger = createTrigger('replica-separation trigger', [{ subscribe: pods.subscribe, isRelevant }], () => {
    for (const namespace of pods.groups(byRepelledNamespace).keys()) controller.enqueue(namespace)
  })
  return group('replica-separations', [controller, trigger])
}

function byRepelledNamespace(pod: Readonly<Pod>): string | undefined {
  return mayBeRepelled(pod) && claimNames(pod).length > 0 ? pod.metadata.namespace : undefined
}

async function submit(request: TransferRequest, context: Context): Promise<void> {
  const { client, call } = context
  if (request.create) await client.create(VolumeTransfer, request.create, call).catch(ignoreApiError(409))
  if (request.delete) await apply({ do: 'delete', kind: VolumeTransfer, object: request.delete }, context)
}

function byOpenRebuild({ spec, status }: Copy): string[] {
  const isUnavailable = spec.volumeName && status?.role === 'Current' && status.state !== 'Present'
  return isUnavailable || status?.rebuildMessage ? ['open'] : []
}

/** The evidence would be lost when the other members restart, as in a rolling reboot. */
async function recordSurvivor(copy: Copy, { client, observed, call }: Context): Promise<void> {
  if (copy.status?.hasSurvivor || !hasSurvivor(copy, observed)) return
  const { name, resourceVersion } = copy.metadata
  const body = { metadata: { resourceVersion }, status: { hasSurvivor: true } }
  await client.patch(DataCopy, name, { ...call, type: 'merge', subresource: 'status', body }).catch(ignoreApiError(409))
}

async function advanceRebuild(copy: Copy, context: Context): Promise<void> {
  const { client, observed, call } = context
  const rebuild = planRebuild(copy, observed)
  if (rebuild) await submit(rebuild, context)
  const message = rebuild?.message.slice(0, MAX_MESSAGE_LENGTH)
  if (message === copy.status?.rebuildMessage && rebuild?.reason === copy.status?.rebuildReason) return
  const body = { status: { rebuildMessage: message ?? null, rebuildReason: rebuild?.reason ?? null } }
  await client.patch(DataCopy, copy.metadata.name, { ...call, type: 'merge', subresource: 'status', body })
}
