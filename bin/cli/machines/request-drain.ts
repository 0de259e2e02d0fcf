/** Records a drain or a removal on a Machine, or joins the one in progress. */
import { randomUUID } from 'node:crypto'
import { drainTaint, isDraining, withDrain } from '../../../crds/machine/drain.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { MACHINES } from '../../../lib/client/resources.ts'
import { activeRequest, hasFailedRequest } from '../../../lib/domain/machines/drain-request.ts'
import { patchWithRetry } from '../../../lib/domain/operations/client/objects.ts'
import type { Session } from '../client/session.ts'

interface Intent {
  readonly remove: boolean
  /** The ID of the etcd member to remove with the machine. */
  readonly etcdMember: string | undefined
  readonly parallel: number | undefined
  /** The volumes that are to move, as the client sees them. Undefined without `--move-volumes`. */
  readonly volumes: readonly string[] | undefined
}

interface Changed {
  /** As stored after the change. */
  readonly machine: Readonly<Machine>
  readonly isChanged: boolean
}

/** `buildPatch` returns a merge patch of the spec, or undefined if no change is needed. */
export async function changeSpec(
  session: Session,
  name: string,
  buildPatch: (machine: Readonly<Machine>) => object | undefined,
): Promise<Changed> {
  const { patch, stored } = await patchWithRetry(session, MACHINES, name, (machine) => {
    const spec = buildPatch(machine)
    return { patch: spec && { spec } }
  })
  return { machine: stored, isChanged: patch !== undefined }
}

/** Resolves with the stored Machine. */
export async function requestDrain(session: Session, name: string, intent: Intent): Promise<Readonly<Machine>> {
  const write = (allowedVolumes: readonly string[] | null): Promise<Changed> =>
    changeSpec(session, name, (current) => buildDrainPatch(current, intent, allowedVolumes))
  const { machine } = await write(null).catch((error: unknown) => {
    // The user may still be allowed to move the volumes that are on this machine.
    if (intent.volumes && isApiError(error, 403)) return write(intent.volumes)
    throw error
  })
  return machine
}

/** A request in progress can gain steps, but never loses one. */
function buildDrainPatch(
  machine: Readonly<Machine>,
  intent: Intent,
  allowedVolumes: readonly string[] | null,
): object | undefined {
  const active = activeRequest(machine)
  const moveVolumes = intent.volumes !== undefined || active?.moveVolumes === true
  const remove = intent.remove || active?.remove === true
  const parallel = intent.parallel ?? active?.parallel
  const etcdMember = intent.etcdMember ?? active?.etcdMember
  const patch: Record<string, unknown> = {}

  const changesParallel = intent.parallel !== undefined && drainTaint(machine)?.value !== String(parallel)
  // Otherwise the controller starts the drain, after its check of the quorum and after the moves.
  const startsNow = !moveVolumes && etcdMember === undefined
  if (isDraining(machine) ? changesParallel : startsNow) patch.taints = withDrain(machine, parallel)

  const hasSameSteps =
    moveVolumes === Boolean(active?.moveVolumes) &&
    remove === Boolean(active?.remove) &&
    etcdMember === active?.etcdMember
  if (!hasSameSteps || (active && parallel !== active.parallel))
    patch.drain = {
      id: active?.id ?? randomUUID(),
      moveVolumes,
      remove,
      etcdMember: etcdMember ?? null,
      parallel: parallel ?? null,
      allowedVolumes,
    }
  else if (hasFailedRequest(machine)) patch.drain = null

  return Object.keys(patch).length > 0 ? { unschedulable: true, ...patch } : undefined
}
