/** Recognizes the writes that programs repeat all day, which would push people's actions out of the audit log. */
import { isComponentUser } from '../../crds/access/identity.ts'
import type { AuditRecord } from './record.ts'

/** Programs lose races all the time: the object is gone, or has changed. */
const RACE_CODES: ReadonlySet<number> = new Set([404, 409])

export function isLeaseRenewal(record: AuditRecord): boolean {
  return isLeaseUpdate(record) && (record.code ?? 0) < 300
}

/** Never true for a person's request, a denied one, or one that an agent forwards for a legacy client. */
export function isRoutineWrite(record: AuditRecord): boolean {
  const { user = '', pod, impersonatedBy, api, code, verb, resource, subresource } = record
  const isAllowed = code !== undefined && (code < 300 || RACE_CODES.has(code))
  if (!isAllowed || impersonatedBy !== undefined || api !== undefined) return false
  // Operators renew the Lease of their leader election every few seconds.
  if (pod !== undefined) return isLeaseUpdate(record)
  if (!isComponentUser(user)) return false
  // The status of a signing request holds the issued certificate.
  if (subresource === 'status') return resource !== 'certificatesigningrequests'
  if (resource === 'events') return verb !== 'deletecollection'
  return isLeaseUpdate(record) || (resource === 'serviceaccounts' && subresource === 'token')
}

function isLeaseUpdate({ group, resource, verb }: AuditRecord): boolean {
  return group === 'coordination.k8s.io' && resource === 'leases' && (verb === 'update' || verb === 'patch')
}
