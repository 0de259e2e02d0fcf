/** What happens to the cluster if this host's member stops for good. Changes nothing, so it is safe on a cloned disk. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { MemberReport } from '../../lib/domain/server-api/control-plane.ts'
import { countTolerableFailures, isVoter, type MemberHealth } from '../../lib/domain/server-api/membership.ts'
import { createEtcdAdmin } from './administration.ts'
import { readClientTls } from './certificates.ts'
import { type MemberFile, openEtcdDataDir, readMemberFile } from './member.ts'
import { isRemovedServer } from './removal.ts'
import { isManagedEtcd } from './supervisor.ts'

export interface Departure {
  readonly member: string
  /** `unknown`: no member responds. */
  readonly effect: 'last server' | 'loses quorum' | 'keeps quorum' | 'unknown'
}

/** Undefined if the host is not a voting member. Queries etcd itself, because the local server may be stopped. */
export async function assessDeparture(dataDir: string): Promise<Departure | undefined> {
  const member = await readMemberFile(dataDir)
  if (member === undefined || isRemovedServer(dataDir)) return undefined
  const members = await queryMembers(dataDir, member).catch(() => undefined)
  if (members === undefined) return { member: member.name, effect: 'unknown' }
  const pid = Number(await readFile(join(dataDir, 'etcd.pid'), 'utf8').catch(() => '0'))
  const effect = predictEffect(members, member.name, await isManagedEtcd(pid, openEtcdDataDir(dataDir).path))
  return effect && { member: member.name, effect }
}

async function queryMembers(dataDir: string, member: MemberFile): Promise<MemberReport[]> {
  const urls = [...new Set([member.clientUrl, ...member.endpoints])]
  const admin = createEtcdAdmin({ urls: () => urls, tls: await readClientTls(dataDir, member) })
  return (await admin.members()).members
}

export function predictEffect(
  members: readonly MemberHealth[],
  name: string,
  isRunningHere: boolean,
): Departure['effect'] | undefined {
  const voters = members.filter(isVoter)
  const own = voters.find((member) => member.name === name)
  const isClone = own?.answers && !isRunningHere
  if (own === undefined || isClone) return undefined
  if (voters.length === 1) return 'last server'
  const afterward = voters.map((member) => (member === own ? { ...member, answers: false } : member))
  return countTolerableFailures(afterward) < 0 ? 'loses quorum' : 'keeps quorum'
}
