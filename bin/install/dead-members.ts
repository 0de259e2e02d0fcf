/** Refuses a new server while a member is unreachable, because etcd would keep it waiting indefinitely. */
import { networkInterfaces } from 'node:os'
import { setTimeout as delay } from 'node:timers/promises'
import { readMemberFile } from '../../api-server/managed-etcd/member.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { MACHINES } from '../../lib/client/resources.ts'
import { listObjects } from '../../lib/domain/operations/client/objects.ts'
import type { MemberReport } from '../../lib/domain/server-api/control-plane.ts'
import { readMembers } from '../../lib/domain/server-api/member-requests.ts'
import { findHostMachines, isVoter, listMemberHosts } from '../../lib/domain/server-api/membership.ts'
import { DATA_DIR } from '../../lib/os/installation.ts'
import { openApi } from '../cli/client/api.ts'

interface JoinTarget {
  readonly readMembers: () => Promise<readonly MemberReport[]>
  readonly readMachines: () => Promise<readonly Readonly<Machine>[]>
  /** Of the joining hosts. A join replaces the member that has its address or its name. */
  readonly ownAddresses: readonly string[]
  readonly ownMemberName?: string | undefined
}

/** A busy or restarting member may miss one probe. */
const RECHECK_DELAY_MS = 2_000

/** Resolves with the cause and the commands to run first, or with undefined if a server can join. */
export async function explainDeadMembers(target: JoinTarget, signal: AbortSignal): Promise<string | undefined> {
  if ((await listDeadMembers(target)).length === 0) return undefined
  await delay(RECHECK_DELAY_MS, undefined, { signal })
  const dead = await listDeadMembers(target)
  if (dead.length === 0) return undefined
  const machines = await target.readMachines()
  return [
    `etcd accepts no new server while a member is unreachable: ${dead.map(({ name }) => name).join(', ')}`,
    'Start that server again or, if it is permanently gone, remove it first:',
    ...dead.map((member) => `  ${formatRemoval(member, machines)}`),
    'Then add the new server.',
  ].join('\n')
}

async function listDeadMembers(target: JoinTarget): Promise<MemberReport[]> {
  const voters = (await target.readMembers()).filter(isVoter)
  const isAlreadyMember = voters.some(({ name, answers }) => answers && name === target.ownMemberName)
  if (isAlreadyMember) return []
  const isReplaced = (member: MemberReport): boolean =>
    member.name === target.ownMemberName || listMemberHosts(member).some((host) => target.ownAddresses.includes(host))
  return voters.filter((member) => !member.answers && !isReplaced(member))
}

function formatRemoval(member: MemberReport, machines: readonly Readonly<Machine>[]): string {
  const removeMember = `flotilla etcd remove ${member.name}`
  const [machine, ...others] = findHostMachines(member, machines)
  if (machine === undefined || others.length > 0) return removeMember
  return `flotilla machine remove ${machine.metadata.name}    # includes: ${removeMember}`
}

/** For `flotilla join`, on the joining host. */
export async function rejectDeadMembers(
  kubeconfig: string,
  advertiseHost: string | undefined,
  signal: AbortSignal,
): Promise<void> {
  const localAddresses = Object.values(networkInterfaces()).flatMap((all = []) => all.map(({ address }) => address))
  const ownMember = await readMemberFile(DATA_DIR).catch(() => undefined) // the server reports a damaged file
  const api = openApi({ kubeconfig }, {})
  const target: JoinTarget = {
    readMembers: async () => (await readMembers(api, signal)) ?? [],
    readMachines: async () => (await listObjects(api, MACHINES, { signal })).items,
    ownAddresses: advertiseHost === undefined ? localAddresses : [advertiseHost, ...localAddresses],
    ownMemberName: ownMember?.name,
  }
  const refusal = await explainDeadMembers(target, signal).finally(() => api.close())
  if (refusal !== undefined) throw new Error(refusal)
}
