/** `flotilla etcd`: administers the managed etcd through a server. */

import { Machine } from '../../../crds/machine/machine.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { typedClient } from '../../../lib/client/typed-client.ts'
import { describeServerOutage } from '../../../lib/domain/diagnosis/server-outage.ts'
import { CONTROL_PLANE_PATH, type Condition, type MemberReport } from '../../../lib/domain/server-api/control-plane.ts'
import { findHostMachines } from '../../../lib/domain/server-api/membership.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { awaitFailoverFromRemovedServer } from '../client/removed-server.ts'
import type { Session } from '../client/session.ts'
import { checkFormat } from '../status/assessment-text.ts'
import { formatCondition } from '../terminal/condition.ts'
import { printable } from '../terminal/output.ts'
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

/** Defragmentation rewrites each member's database, which can be gigabytes. */
const DEFRAG_TIMEOUT_MS = 900_000
const MACHINES_TIMEOUT_MS = 3_000
const COLUMNS = ['name', 'id', 'role', 'status', 'version', 'size', 'in use', 'address'].map((name) => ({ name }))

async function requestControlPlane(
  session: Session,
  method: 'GET' | 'POST' | 'DELETE',
  path: string,
  timeoutMs?: number,
) {
  const { api, signal } = session
  const options = { signal, ...(timeoutMs !== undefined && { timeoutMs }) }
  return (await api.request(method, `${CONTROL_PLANE_PATH}/${path}`, options)).value
}

export async function members(session: Session, { output }: ClusterOptions): Promise<number> {
  checkFormat(output)
  const cluster = (await requestControlPlane(session, 'GET', 'members')) as Cluster
  const { members: listed } = cluster
  if (output === 'json') await session.out.json(listed)
  else await session.out.write(tableOf(listed, session.out.paint))
  return 0
}

/** Exits with 1 if the cluster is unhealthy. */
export async function clusterStatus(session: Session, { output }: ClusterOptions): Promise<number> {
  checkFormat(output)
  const { out } = session
  const reported = (await requestControlPlane(session, 'GET', 'members?compare=true')) as Cluster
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
    typedClient(session.api).list(Machine, { signal }),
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
  const { removed } = (await requestControlPlane(session, 'DELETE', `members/${encodeURIComponent(member)}`)) as {
    removed: string
  }
  await session.out.line(`${removed} removed from the cluster`)
  await awaitFailoverFromRemovedServer(session, removed)
  return 0
}

export async function defrag(session: Session): Promise<number> {
  const { members: done, isFull } = (await requestControlPlane(
    session,
    'POST',
    'defrag',
    DEFRAG_TIMEOUT_MS,
  )) as Defragmented
  for (const { name, bytesBefore, bytesAfter } of done)
    await session.out.line(`${name}: ${sizeOf(bytesBefore)} before, ${sizeOf(bytesAfter)} now`)
  if (isFull) await session.out.line('writes are still rejected: run "flotilla etcd disarm" to clear the alarm')
  return 0
}

export async function disarm(session: Session): Promise<number> {
  const { disarmed } = (await requestControlPlane(session, 'POST', 'disarm')) as { disarmed: number }
  await session.out.line(disarmed === 0 ? 'no alarm was active' : 'alarm cleared: etcd accepts writes again')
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
