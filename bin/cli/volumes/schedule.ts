/** `flotilla volume schedule`. */

import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { BACKUP_POLICIES } from '../../../lib/client/resources.ts'
import { requireSupportedServer } from '../../../lib/domain/operations/client/fleet-info.ts'
import { createObject, patchObject } from '../../../lib/domain/operations/client/objects.ts'
import type { Session } from '../client/session.ts'
import { warnIfUnchecked } from './unchecked.ts'

interface ScheduleOptions {
  readonly backups?: string
  readonly restoreTests?: string
  readonly all?: boolean
}

/** A merge patch of a policy's spec that selects all claims and Units. */
const SELECT_ALL = { claims: { namespaces: null, selector: null }, units: { selector: null } }

export async function setSchedule(session: Session, name: string, options: ScheduleOptions): Promise<void> {
  const { api, out, signal } = session
  const { backups, restoreTests, all } = options
  if (!backups && !restoreTests && !all) throw new Error('pass --backups, --restore-tests or --all')
  await requireSupportedServer(session)
  const schedules = {
    ...(backups && { schedule: backups }),
    ...(restoreTests && { restoreTest: { schedule: restoreTests } }),
  }
  const body = { spec: { ...schedules, ...(all && SELECT_ALL) } }
  const patched = await patchObject(api, BACKUP_POLICIES, name, { body, signal }).catch(ignoreApiError(404))
  if (patched === undefined && !all)
    throw new Error(`there is no backuppolicy/${name}; add --all to create it for all volumes`)
  const draft = { metadata: { name }, spec: { ...schedules, claims: {}, units: {} } }
  if (patched === undefined) await createObject(api, BACKUP_POLICIES, draft, { signal })
  await out.line(`backuppolicy/${name} ${patched ? 'configured' : 'created'}`)
  await warnIfUnchecked(session, 'whether backups are enabled, without which the schedule has no effect')
}
