/** `flotilla volume move`. */

import { type BackupSource, sourceKey } from '../../../crds/backup/volume-backup.ts'
import { parseTimeoutMs } from '../../../crds/kind/duration.ts'
import { affects } from '../../../crds/machine/volume-transfer.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import type { Session } from '../client/session.ts'
import { parseSource } from './backups.ts'
import { transferPermissions } from './permissions.ts'
import { finishReplacement } from './replaced-data.ts'
import { haveSucceeded, runTransfers } from './transfers.ts'
import { findMoveGroup } from './without-records.ts'

interface Options {
  readonly namespace?: string
  readonly to: string
  readonly timeout: string
}

/** Moves one application at a time, and stops at one that does not recover. Returns 1 if any has failed. */
export async function move(session: Session, words: readonly string[], options: Options): Promise<number> {
  const { namespace = session.api.namespace, to } = options
  const timeoutMs = parseTimeoutMs(options.timeout)
  let remaining: BackupSource[] = words.map((word) => parseSource(word, namespace))
  if (remaining.length > 1) await requirePermissions(session, remaining.flatMap(transferPermissions))
  const needsGroups = remaining.length > 1 && !(await hasFeature(session, 'DataCopies'))
  let exitCode = 0
  while (remaining[0]) {
    const targets = needsGroups ? await findMoveGroup(session, remaining[0], remaining) : [remaining[0]]
    const requests = targets.map((target) => ({ target, spec: { machineName: to } }))
    const transfers = await runTransfers(session, requests)
    remaining = remaining.filter((source) => !transfers.some((transfer) => affects(source, transfer)))
    if (!haveSucceeded(transfers)) {
      exitCode = 1
      continue
    }
    if ((await finishReplacement(session, transfers, timeoutMs)) !== 0) {
      if (remaining.length > 0) session.out.note(`not moved: ${remaining.map(sourceKey).join(', ')}`)
      return 1
    }
  }
  return exitCode
}
