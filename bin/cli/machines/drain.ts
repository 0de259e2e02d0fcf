/** `flotilla drain`, `cordon`, `uncordon` and `machine remove`: update the Machine, and follow the controllers. */

import { MACHINE_LEASES } from '../../../crds/group.ts'
import { REPAIRED_ANNOTATION } from '../../../crds/keys/machines.ts'
import { parseTimeoutMs } from '../../../crds/kind/duration.ts'
import { drainTaint, isDraining, withoutDrain } from '../../../crds/machine/drain.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { LEASES, MACHINES } from '../../../lib/client/resources.ts'
import type { MovableData } from '../../../lib/domain/data-copies/movable.ts'
import { drainOperation } from '../../../lib/domain/diagnosis/drain.ts'
import { activeRequest } from '../../../lib/domain/machines/drain-request.ts'
import { requireSupportedServer } from '../../../lib/domain/operations/client/fleet-info.ts'
import { warnIfForbidden } from '../../../lib/domain/operations/client/forbidden.ts'
import { deleteObject, patchWithRetry, readObject } from '../../../lib/domain/operations/client/objects.ts'
import { requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import type { MemberReport } from '../../../lib/domain/server-api/control-plane.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'
import { checkDeletedClaims } from './deleted-claims.ts'
import { trackUnits, warnOfUnavailableUnits } from './drain-progress.ts'
import { trackReplacements } from './drain-replacements.ts'
import { followDrain } from './follow-drain.ts'
import { readLocalData, readMovableData, reportLocalData } from './local-data.ts'
import { changeSpec, requestDrain } from './request-drain.ts'
import { chooseMember, removeMember, reportMember, retryWhileSettling } from './server-removal.ts'

interface Options {
  readonly timeout: string
  readonly parallel?: string
  readonly output?: string
  readonly moveVolumes?: boolean
  readonly force?: boolean
  readonly keepServer?: boolean
  readonly cancel?: boolean
}

interface Removal {
  /** The etcd member that is removed with the machine. */
  readonly member: MemberReport | undefined
}

/** Returns 0 when the machine is drained, and 1 after a failure or the timeout. */
export async function drain(session: Session, word: string, options: Options): Promise<number> {
  const name = machineNameOf(word)
  return options.cancel ? await cancel(session, name, 'drain') : await requestAndFollow(session, name, options)
}

export async function removeMachine(session: Session, word: string, options: Options): Promise<number> {
  const name = machineNameOf(word)
  const { force = false, moveVolumes } = options
  if (options.cancel) return await cancel(session, name, 'removal')
  if (force && moveVolumes) throw new Error('--force skips the drain, so it cannot be combined with --move-volumes')
  if (options.keepServer) await rejectRequestedMemberRemoval(session, name)
  const member = options.keepServer ? undefined : await chooseMember(session, name, force)
  if (force) {
    await reportLocalData(session, name)
    await removeDirectly(session, name, member)
  } else if ((await requestAndFollow(session, name, options, { member })) !== 0) {
    if (!moveVolumes)
      session.out.note(`to remove it anyway, with its workloads: flotilla machine remove ${name} --force`)
    return 1
  }
  if (member) await reportMember(session, name, member)
  await session.out.line(`machine/${name} removed: its certificate is revoked and its name can be reused`)
  return 0
}

async function rejectRequestedMemberRemoval({ api, signal }: Session, name: string): Promise<void> {
  const machine = await readObject(api, MACHINES, name, { signal })
  if (activeRequest(machine)?.etcdMember)
    throw new Error(`${name} is being removed with its server; first run: flotilla machine remove ${name} --cancel`)
}

async function requestAndFollow(session: Session, name: string, options: Options, removal?: Removal): Promise<number> {
  const remove = removal !== undefined
  const member = removal?.member
  const { api, out, signal } = session
  const { moveVolumes = false, timeout } = options
  const timeoutMs = parseTimeoutMs(timeout)
  const parallel = parseParallel(options.parallel)
  const isJson = options.output === 'json'
  const print = async (line: string): Promise<void> => {
    if (!isJson) await out.line(printable(line))
  }

  if (remove || moveVolumes) await requireSupportedServer(session)
  await checkDeletedClaims(session, name)
  const units = await trackUnits(session, name)
  const awaitReplacements = await trackReplacements(session, name)
  const joined = activeRequest(await readObject(api, MACHINES, name, { signal }))
  const readMovable = (): Promise<MovableData> => readMovableData(session, name, remove || joined?.remove === true)
  const movable = moveVolumes ? await readMovable() : undefined
  // Following the moves of another user needs no permission to list volumes.
  const omitMoves = warnIfForbidden(session, 'data that is being moved may be listed as staying')
  const moving = !movable && joined?.moveVolumes ? await readMovable().catch(omitMoves) : movable
  const localData = await reportLocalData(session, name, moving)
  const machine = await requestDrain(session, name, {
    remove,
    etcdMember: member?.id,
    parallel,
    volumes: movable?.volumes,
  })
  const request = activeRequest(machine)
  if (request?.remove && !remove)
    out.note(`warning: ${name} is being removed; to cancel that: flotilla uncordon ${name}`)
  await print(`machine/${name} cordoned, ${units.result().left.length} units on it`)

  const { outcome, message, leavesReplicas } = await followDrain(session, {
    machine,
    units,
    awaitReplacements,
    timeoutMs,
    print,
  }).catch((error: unknown) => {
    if (signal.aborted && !out.isBroken) noteDrainContinues(session, machine)
    throw error
  })
  const drained = outcome === 'done'
  if (isJson) {
    const staying = leavesReplicas ? await readLocalData(session, name) : localData
    await out.line(JSON.stringify({ machine: name, drained, message, ...units.result(), ...staying }, null, 4))
  }
  if (outcome === 'failed') {
    out.note(printable(`error: ${message}`))
    out.note(`${name} stays cordoned; repeat the command, or run: flotilla uncordon ${name}`)
  } else if (outcome === 'unreachable') {
    out.note(printable(`error: ${message}`))
    noteDrainContinues(session, machine)
  } else if (!drained) {
    out.note(
      printable(`error: ${name} is not ${outcome === 'removing' ? 'removed' : 'drained'} after ${timeout}: ${message}`),
    )
    noteDrainContinues(session, machine)
  }
  if (drained) await warnOfUnavailableUnits(session, units)
  return drained ? 0 : 1
}

function noteDrainContinues({ out }: Session, machine: Readonly<Machine>): void {
  const { name } = machine.metadata
  const operation = drainOperation(name, activeRequest(machine))
  out.note(`the ${operation.type.toLowerCase()} of ${name} continues; to cancel it: ${operation.cancel}`)
  out.note(`to follow it: ${operation.follow}`)
}

/** Needs no controller. The member goes first, because a repeated command finds it through the Machine. */
async function removeDirectly(session: Session, name: string, member: MemberReport | undefined): Promise<void> {
  await requirePermissions(session, [
    { verb: 'delete', group: MACHINES.group, resource: MACHINES.plural, name },
    { verb: 'delete', group: LEASES.group, resource: LEASES.plural, namespace: MACHINE_LEASES, name },
  ])
  if (member === undefined) return await deleteMachine(session, name)
  // A deletion that the server would refuse must not cost the member.
  // Its warnings are ignored, because they assume that the member stays.
  const dryRun = { isDryRun: true, onWarning: () => {}, signal: session.signal }
  await deleteObject(session.api, MACHINES, name, dryRun)
  await removeMember(session, member)
  await retryWhileSettling(session, () => deleteMachine(session, name).catch(ignoreApiError(404)))
}

/** Deleting the Machine revokes its certificate. The Lease is deleted too, so that a later machine cannot inherit it. */
async function deleteMachine({ api, signal }: Session, name: string): Promise<void> {
  await deleteObject(api, MACHINES, name, { signal })
  await deleteObject(api, LEASES, name, { namespace: MACHINE_LEASES, signal }).catch(ignoreApiError(404))
}

/** Unlike `uncordon`, leaves a machine without such an operation as it is. */
async function cancel(session: Session, name: string, operation: 'drain' | 'removal'): Promise<number> {
  const { isChanged } = await changeSpec(session, name, (machine) => {
    if (machine.metadata.deletionTimestamp) throw new Error(`machine/${name} is already being deleted`)
    const request = machine.spec?.drain
    const exists = operation === 'removal' ? request?.remove : request !== undefined || isDraining(machine)
    return exists ? uncordonPatch(machine) : undefined
  })
  const result = isChanged ? `uncordoned: its ${operation} is canceled` : `has no ${operation} to cancel`
  await session.out.line(`machine/${name} ${result}`)
  return 0
}

export async function cordon(session: Session, words: readonly string[]): Promise<void> {
  for (const name of words.map(machineNameOf)) {
    const { isChanged } = await changeSpec(session, name, ({ spec }) =>
      spec?.unschedulable ? undefined : { unschedulable: true },
    )
    await session.out.line(`machine/${name} ${isChanged ? 'cordoned' : 'was cordoned already'}`)
  }
}

/** Also cancels a drain or a removal, and ends a hold-back. Moved workloads do not return. */
export async function uncordon(session: Session, words: readonly string[]): Promise<void> {
  for (const name of words.map(machineNameOf)) {
    const { machine, isChanged } = await changeSpec(session, name, uncordonPatch)
    const endsHoldBack = machine.status?.isolation?.phase === 'HeldBack'
    await session.out.line(`machine/${name} ${isChanged || endsHoldBack ? 'uncordoned' : 'was not cordoned'}`)
    await declareRepaired(session, machine)
  }
}

async function declareRepaired(session: Session, { metadata: { name }, status }: Readonly<Machine>): Promise<void> {
  const isolation = status?.isolation
  if (!isolation?.failures) return
  const patch = { metadata: { annotations: { [REPAIRED_ANNOTATION]: isolation.failedAt } } }
  await patchWithRetry(session, MACHINES, name, () => ({ patch }))
  const isFailing = isolation.phase === 'Isolated' || isolation.phase === 'Lost'
  session.out.note(
    isFailing
      ? `${name} returns to service as soon as its fault ends: ${isolation.message}`
      : `the recent failures of ${name} no longer hold it back`,
  )
}

function uncordonPatch(machine: Readonly<Machine>): object | undefined {
  const taint = drainTaint(machine)
  if (!machine.spec?.unschedulable && taint === undefined) return undefined
  return { unschedulable: false, drain: null, ...(taint && { taints: withoutDrain(machine) }) }
}

export function machineNameOf(word: string): string {
  return word.replace(/^(?:machines?|ma|nodes?|no)(?:\.flotilla\.dev)?\//i, '')
}

function parseParallel(text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  if (/^[1-9]\d{0,3}$/.test(text)) return Number(text)
  throw new Error(`--parallel must be a positive number, not "${text}"`)
}
