/** Reports the data that the machines keep after a project's services and claims have been deleted. */

import { CLAIMS, isOfType } from '../../../lib/client/resources.ts'
import {
  type Copy,
  expiryTime,
  formatDiscardCommand,
  formatRevertCommand,
  isDeleted,
} from '../../../lib/domain/data-copies/copies.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { warnIfForbidden } from '../../../lib/domain/operations/client/forbidden.ts'
import { isServiceWorkload, serviceName } from '../../../lib/domain/operations/compose/state.ts'
import type { Listed } from '../../../lib/domain/operations/rollout/references.ts'
import type { Session } from '../../cli/client/session.ts'
import { pollCopies } from '../../cli/volumes/copies.ts'
import { createReporter } from '../report.ts'
import type { UnmountedData } from './unmounted-data.ts'

const REPORT_WAIT_MS = 5_000

/** One note for each volume. A machine erases a volume without files, or with scratch data, at once. */
export async function reportKeptData(session: Session, namespace: string, deleted: readonly Listed[]): Promise<void> {
  const claims = deleted.map(({ object }) => object).filter((object) => isOfType(object, CLAIMS))
  const volumeNames = claims.flatMap(({ spec }) => spec.volumeName ?? [])
  if (volumeNames.length === 0 || !(await hasFeature(session, 'DataCopies'))) return
  const selectOwn = (copies: readonly Copy[]): Copy[] =>
    copies.filter(({ spec }) => volumeNames.includes(spec.volumeName ?? ''))
  const areSettled = (copies: readonly Copy[]): boolean => selectOwn(copies).every(isSettled)
  const copies = await pollCopies(session, namespace, areSettled, REPORT_WAIT_MS).catch(
    warnIfForbidden(session, 'the data that the machines keep for seven days is not listed'),
  )
  const report = createReporter(session)
  for (const copy of selectOwn(copies ?? []).filter(isDeleted)) report.note(describe(copy))
}

/** The machine decides later what it keeps, so this states only the rule. */
export function warnOfUnmountedData(session: Session, deleted: readonly Listed[], data: UnmountedData): void {
  for (const { object } of deleted.filter(isServiceWorkload)) {
    const service = serviceName(object) ?? ''
    if (!data.has(service)) continue
    const lost = `service ${service} had data in a VOLUME outside its volumes, and will start without it`
    const erasure = `${data.get(service)} erases it after seven days, or earlier if its disk fills up`
    const location = "until then, an administrator finds it in flotilla-files in Docker's data directory"
    createReporter(session).warn(`${lost}; ${erasure}; ${location}`)
  }
}

/** The machine reports the volume once it has decided to keep the directory. */
function isSettled({ status }: Copy): boolean {
  if (status?.role !== 'Kept') return status?.role === 'Discarded'
  const awaitsMachine = status.reason === 'OwnerDeleted' && !status.isRetained && status.state === 'Present'
  return !awaitsMachine || status.report?.volume !== undefined
}

function describe(copy: Copy): string {
  const { owner, machineName } = copy.spec
  const kept = `kept the data of the volume ${owner.name} on ${machineName} until ${expiryTime(copy)}`
  const undo = `to get it back, deploy the project again and run: ${formatRevertCommand(copy)}`
  return `${kept}; ${undo}; to erase it now: ${formatDiscardCommand(copy)}`
}
