/** Brings the records up to date before `flotilla volume restore --all` decides from them. */
import { randomUUID } from 'node:crypto'
import type { Machine } from '../../../crds/machine/machine.ts'
import { forEachConcurrently } from '../../../lib/async/concurrently.ts'
import { ignoreApiError, isApiError } from '../../../lib/client/api-error.ts'
import { DATA_COPIES, TRANSFERS } from '../../../lib/client/resources.ts'
import { type Copy, isAvailable, isAwaitingCheck, ownerKey } from '../../../lib/domain/data-copies/copies.ts'
import { patchObject } from '../../../lib/domain/operations/client/objects.ts'
import { permissionFor, requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import type { Session } from '../client/session.ts'
import { listRecords, pollCopies } from './copies.ts'

interface CheckOptions {
  readonly namespace?: string | undefined
  readonly dryRun?: boolean | undefined
}

export interface CheckedCopies {
  readonly copies: readonly Copy[]
  /** The `sourceKey` of each owner whose records were still out of date at the timeout. */
  readonly unconfirmed: ReadonlySet<string>
}

const MAX_CONCURRENT_REQUESTS = 4
const CHECK_TIMEOUT_MS = 30_000

/** A report can be a minute old, so this requests a new one for each current copy, and waits for the results. */
export async function checkCopies(
  session: Session,
  { namespace, dryRun }: CheckOptions,
  machines: readonly Machine[],
): Promise<CheckedCopies> {
  const toCheck = (await listRecords(session, namespace)).filter(canBeChecked)
  if (!dryRun) await requireCheckPermissions(session, toCheck)
  try {
    await forEachConcurrently(toCheck, MAX_CONCURRENT_REQUESTS, (copy) => requestCheck(session, copy))
  } catch (error) {
    if (!dryRun || !isApiError(error, 403)) throw error
    session.out.note('warning: you may not request new reports, so this dry run can miss a loss in the last minute')
  }
  const machineNames = new Set(machines.map(({ metadata }) => metadata.name))
  const listOutdated = (copies: readonly Copy[]): Copy[] => copies.filter((copy) => isOutdated(copy, machineNames))
  const copies = await pollCopies(session, namespace, (all) => listOutdated(all).length === 0, CHECK_TIMEOUT_MS)
  return { copies, unconfirmed: new Set(listOutdated(copies).map(ownerKey)) }
}

/** The server accepts the request for a report from a user who may restore the data. */
async function requireCheckPermissions(session: Session, copies: readonly Copy[]): Promise<void> {
  const namespaces = new Set(copies.map(({ metadata }) => metadata.namespace))
  const permissions = [...namespaces].map((namespace) => permissionFor('create', TRANSFERS, { namespace }))
  await requirePermissions(session, permissions, 'for the volumes of one namespace, pass -n NAMESPACE')
}

/** An older agent writes no reports. */
function canBeChecked(copy: Copy): boolean {
  return copy.status?.role === 'Current' && copy.status.report !== undefined && isAvailable(copy)
}

async function requestCheck({ api, signal }: Session, copy: Copy): Promise<void> {
  if (isAwaitingCheck(copy)) return
  const { name, namespace } = copy.metadata
  const body = { status: { checkID: randomUUID() } }
  await patchObject(api, DATA_COPIES, name, { namespace, subresource: 'status', body, signal }).catch(
    ignoreApiError(404),
  )
}

/** Whether the machine or the controller has yet to update the record. */
function isOutdated(copy: Copy, machineNames: ReadonlySet<string>): boolean {
  const { role, state, report } = copy.status ?? {}
  if (role === 'Discarded') return false
  if (role === undefined) return report?.inUse === true
  if (!machineNames.has(copy.spec.machineName)) return state !== 'MachineRemoved'
  if (state === 'Present' && report?.state === 'Missing') return true
  return canBeChecked(copy) && isAwaitingCheck(copy)
}
