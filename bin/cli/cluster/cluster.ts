/** `flotilla etcd`: administers the managed etcd through a server. */

import { isApiError } from '../../../lib/client/api-error.ts'
import { MACHINES } from '../../../lib/client/resources.ts'
import { describeServerOutage } from '../../../lib/domain/diagnosis/server-outage.ts'
import { callRoute, listObjects, type Route } from '../../../lib/domain/operations/client/objects.ts'
import { ETCD_MEMBERS } from '../../../lib/domain/operations/client/routes.ts'
import {
  CONTROL_PLANE_PATH,
  type Condition,
  MEMBERS_PATH,
  type MemberReport,
} from '../../../lib/domain/server-api/control-plane.ts'
import { findHostMachines } from '../../../lib/domain/server-api/membership.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { printable } from '../../../lib/util/printable.ts'
import { awaitFailoverFromRemovedServer } from '../client/removed-server.ts'
import type { Session } from '../client/session.ts'
import { checkFormat } from '../status/assessment-text.ts'
import { formatCondition } from '../terminal/condition.ts'
import { tablePrinter } from '../terminal/table.ts'

export interface ClusterOptions {
  readonly output?: string
}

interface Cluster {
  readonly members: readonly MemberReport[]
  readonly conditions: readonly Condition[]
}

interface Defragmented {
  readonly members: readonly { readonly name: string; readonly bytesBefore: number; readonly bytesAfter: number }[]
  /** An etcd alarm still blocks writes. */
  readonly isFull?: boolean
}

const STATUS: Route<Cluster> = { method: 'GET', path: MEMBERS_PATH }
const DEFRAG: Route<Defragmented> = { method: 'POST', path: `${CONTROL_PLANE_PATH}/defrag` }
const DISARM: Route<{ readonly disarmed: number }> = { method: 'POST', path: `${CONTROL_PLANE_PATH}/disarm` }
/** Defragmentation rewrites each member's database, which can be gigabytes. */
const DEFRAG_TIMEOUT_MS = 900_000
const MACHINES_TIMEOUT_MS = 3_000
const COLUMNS = ['name', 'id', 'role', 'status', 'version', 'size', 'in use', 'address'].map((name) => ({ name }))

function removeMemberRoute(member: string): Route<{ readonly removed: string }> {
  return { method: 'DELETE', path: `${MEMBERS_PATH}/${encodeURIComponent(member)}` }
}

export async function members({ api, out, signal }: Session, { output }: ClusterOptions): Promise<number> {
  checkFormat(output)
  const { members: listed } = await callRoute(api, ETCD_MEMBERS, { signal })
  if (output === 'json') await out.json(listed)
  else await out.write(tableOf(listed, out.paint))
  return 0
}

/** Exits with 1 if the cluster is unhealthy. */
export async function clusterStatus(session: Session, { output }: ClusterOptions): Promise<number> {
  checkFormat(output)
  const { api, out, signal } = session
  const reported = await callRoute(api, STATUS, { query: { compare: 'true' }, signal })
  const cluster = { ...reported, members: await addOutageCauses(reported.members, session) }
  if (output === 'json') await out.json(cluster)
  else {
    for (const condition of cluster.conditions) await out.line(formatCondition(condition, out.paint))
    await out.write(`\n${tableOf(cluster.members, out.paint)}`)
    for (const { name, problem } of cluster.members) if (problem) await out.line(`\n${name}: ${printable(problem)}`)
  }
  return cluster.conditions.some(({ type, status }) => type !== 'FaultTolerant' && status === 'False') ? 1 : 0
}

/** The agents' reports are optional, because listing Machines needs a quorum and another permission. */
async function addOutageCauses(listed: readonly MemberReport[], session: Session): Promise<readonly MemberReport[]> {
  if (listed.every(({ answers }) => answers)) return listed
  const machines = await withDeadline(session.signal, MACHINES_TIMEOUT_MS, (signal) =>
    listObjects(session.api, MACHINES, { signal }),
  ).catch((error: unknown) => {
    if (isApiError(error, 403)) session.out.warn(`the agents' reports are not shown: ${error.message}`)
    return undefined
  })
  return listed.map((member) => {
    if (member.problem === undefined) return member
    const hosts = findHostMachines(member, machines?.items ?? [])
    const causes = hosts.flatMap((machine) => describeServerOutage(machine) ?? [])
    return { ...member, problem: [member.problem, ...causes].join('; ') }
  })
}

export async function remove(session: Session, member: string): Promise<number> {
  const { api, out, signal } = session
  const { removed } = await callRoute(api, removeMemberRoute(member), { signal })
  await out.line(`${removed} removed from the cluster`)
  await awaitFailoverFromRemovedServer(session, removed)
  return 0
}

export async function defrag({ api, out, signal }: Session): Promise<number> {
  const { members: done, isFull } = await callRoute(api, DEFRAG, { timeoutMs: DEFRAG_TIMEOUT_MS, signal })
  for (const { name, bytesBefore, bytesAfter } of done)
    await out.line(`${name}: ${sizeOf(bytesBefore)} before, ${sizeOf(bytesAfter)} now`)
  if (isFull) await out.line('writes are still rejected: run "flotilla etcd disarm" to clear the alarm')
  return 0
}

export async function disarm({ api, out, signal }: Session): Promise<number> {
  const { disarmed } = await callRoute(api, DISARM, { signal })
  await out.line(disarmed === 0 ? 'no alarm was active' : 'alarm cleared: etcd accepts writes again')
  return 0
}

function tableOf(listed: readonly MemberReport[], paint: Session['out']['paint']): string {
  const rows = listed.map((member) => ({
    cells: [
      member.name || '<unstarted>',
      member.id,
      member.role,
      statusOf(member),
      member.version ?? '',
      member.dbBytes === undefined ? '' : sizeOf(member.dbBytes),
      member.dbBytesInUse === undefined ? '' : sizeOf(member.dbBytesInUse),
      [...member.clientUrls, ...member.peerUrls][0] ?? '',
    ],
  }))
  return tablePrinter(COLUMNS, { paint }).print(rows)
}

function statusOf({ answers, alarms }: MemberReport): string {
  if (!answers) return 'Away'
  return alarms.length === 0 ? 'Ready' : alarms.join(',')
}

export function sizeOf(bytes: number): string {
  const mebibytes = bytes / 1024 ** 2
  return mebibytes < 1024 ? `${mebibytes.toFixed(1)} MiB` : `${(mebibytes / 1024).toFixed(1)} GiB`
}
