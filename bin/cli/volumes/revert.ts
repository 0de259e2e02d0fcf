/** `flotilla volume revert`: makes a kept copy current. */

import { type BackupSource, completedBackups, sourceKey } from '../../../crds/backup/volume-backup.ts'
import { parseTimeoutMs } from '../../../crds/kind/duration.ts'
import { offerNewerCopy } from '../../../lib/domain/backups/restore-risks.ts'
import {
  type Copy,
  findCurrent,
  formatRevertCommand,
  isAvailable,
  isDisowned,
  isKept,
} from '../../../lib/domain/data-copies/copies.ts'
import { nameLastEvent } from '../../../lib/domain/data-copies/messages.ts'
import { buildRevertSpec, findRevertObstacle, isReportedLoss } from '../../../lib/domain/data-copies/revert.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'
import { listBackups, resolveSource } from './backups.ts'
import { getNamedCopy, readCopiesIfAllowed, requireCopies, settleCopies } from './copies.ts'
import { replaceData } from './replaced-data.ts'
import { type ConsentOptions, confirmRevert, listRevertedWith } from './unnamed-claims.ts'
import { prepareRevertByTransfer } from './without-records.ts'

interface Options extends ConsentOptions {
  readonly namespace?: string
  readonly copy?: string
  readonly transfer?: string
  readonly timeout: string
}

export async function revert(session: Session, word: string, options: Options): Promise<number> {
  const { out } = session
  const timeoutMs = parseTimeoutMs(options.timeout)
  const target = await resolveSource(session, word, options.namespace)
  const key = sourceKey(target)
  const recorded = await (options.copy === undefined ? readCopiesIfAllowed : requireCopies)(session, target)
  if (recorded === undefined) {
    const requests = await prepareRevertByTransfer(session, target, options.transfer)
    const others = requests.map((request) => request.target.name).filter((name) => name !== target.name)
    await confirmRevert(session, target, others, options)
    return await replaceData(session, requests, timeoutMs)
  }

  const copies = await settleCopies(session, target, recorded)
  const copy = chooseCopy(copies, target, options)
  const { name } = copy.metadata
  if (copy === findCurrent(copies) && isAvailable(copy) && !isDisowned(copy)) {
    await out.line(`${key} unchanged: ${name} is already its current copy`)
    return 0
  }
  const obstacle = findRevertObstacle(copy)
  if (obstacle) {
    const offer = offerNewerCopy(completedBackups(await listBackups(session, target.namespace), target), copies)
    if (offer) out.warn(offer)
    throw new Error(`the copy ${name} ${obstacle}; "flotilla volume list ${key}" shows the copies and backups`)
  }

  await confirmRevert(session, target, await listRevertedWith(session, copy), options)
  const lastUse = copy.status?.lastUsedTime ? `, ${nameLastEvent(copy)} at ${copy.status.lastUsedTime}` : ''
  await out.line(printable(`${key}: switching back to the copy ${name} on ${copy.spec.machineName}${lastUse}`))
  return await replaceData(session, [{ target, spec: buildRevertSpec(copy) }], timeoutMs)
}

/** `copies` are sorted newest first. */
function chooseCopy(copies: readonly Copy[], target: BackupSource, { copy: name, transfer }: Options): Copy {
  if (name !== undefined) return getNamedCopy(copies, target, name)
  const newest = copies
    .filter((copy) => isKept(copy) && !copy.spec.discard)
    .find(({ status }) => transfer === undefined || status?.replacedBy === transfer)
  const abandoned = copies.find((copy) => copy !== newest && isReportedLoss(copy, copies))
  if (newest && abandoned && transfer === undefined) {
    const choices = [
      `for the newest: ${formatRevertCommand(newest)}`,
      `for the one that was left behind: ${formatRevertCommand(abandoned)}`,
    ]
    throw new Error(`${sourceKey(target)} has several kept copies; ${choices.join('; ')}`)
  }
  if (newest) return newest
  const key = sourceKey(target)
  if (transfer !== undefined)
    throw new Error(`volumetransfer/${transfer} keeps no data of ${key}; omit --transfer to use the newest`)
  throw new Error(`${key} has no replaced data to switch back to; "flotilla volume list ${key}" shows its backups`)
}
