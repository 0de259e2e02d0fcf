/** Finds the hosts that lead the database, etcd and the controllers, and brings the three roles together. */
import { CONTROLLERS_LEASE } from '../../../../crds/group.ts'
import { ConfigMap, Lease, Pod } from '../../../../crds/kubernetes/index.ts'
import { hostOfMemberName } from '../../../../lib/domain/diagnosis/report.ts'
import { MEMBERS_PATH, type MemberReport } from '../../../../lib/domain/server-api/control-plane.ts'
import { until } from '../../../support/until.ts'
import { HOSTS, type PowerFleet } from '../../power/fleet.ts'
import { NAMESPACE } from './setup.ts'

const ELECTION = { timeoutMs: 120_000 }
/** The client gives up after 5 s, which a server on an overloaded test host can exceed. */
const READ = { timeoutMs: 30_000 }

interface Member {
  readonly pod: string
  readonly host: string
}

/** Patroni names its members in the annotations of ConfigMaps. */
async function findMember({ admin }: PowerFleet, configMap: string, annotation: string): Promise<Member> {
  const scope = { namespace: NAMESPACE }
  const { metadata } = await until(() => admin.get(ConfigMap, configMap, scope), { what: configMap, ...READ })
  const pod = metadata.annotations?.[annotation]
  if (!pod) throw new Error(`the database has no ${annotation}`)
  const { spec } = await until(() => admin.get(Pod, pod, scope), { what: pod, ...READ })
  return { pod, host: spec.nodeName ?? '' }
}

export function findPrimary(fleet: PowerFleet): Promise<Member> {
  return findMember(fleet, 'pg-leader', 'leader')
}

export function findSynchronousStandby(fleet: PowerFleet): Promise<Member> {
  return findMember(fleet, 'pg-sync', 'sync_standby')
}

/** Waits until all members are healthy. */
function findEtcdLeader(fleet: PowerFleet): Promise<string> {
  const read = async (): Promise<string | undefined> => {
    await fleet.flotilla('etcd status')
    const { members } = JSON.parse(await fleet.kubectl(`get --raw ${MEMBERS_PATH}`)) as { members: MemberReport[] }
    const leader = members.find(({ role }) => role === 'leader')
    return leader && hostOfMemberName(leader.name)
  }
  return until(read, { what: "etcd's leader", ...ELECTION })
}

async function findControllersLeader({ admin }: PowerFleet): Promise<string | undefined> {
  const { spec } = await admin.get(Lease, CONTROLLERS_LEASE, { namespace: 'default' })
  return spec?.holderIdentity?.split('-')[0]
}

/** Names what a host leads. */
export async function listRoles(fleet: PowerFleet, host: string): Promise<string[]> {
  const leaders = {
    database: (await findPrimary(fleet)).host,
    etcd: await findEtcdLeader(fleet),
    controllers: await findControllersLeader(fleet),
  }
  return Object.entries(leaders).flatMap(([role, leader]) => (leader === host ? [role] : []))
}

/** Makes the primary's host the leader of etcd and the controllers, and returns that host. */
export async function gatherLeaders(fleet: PowerFleet): Promise<string> {
  const { host } = await findPrimary(fleet)
  const leadsEtcd = async (): Promise<boolean> => {
    const leader = await findEtcdLeader(fleet)
    if (leader !== host) await fleet.on(leader, 'systemctl restart flotilla-server')
    return leader === host
  }
  await until(leadsEtcd, { what: `${host} leads etcd`, ...ELECTION })

  const others = HOSTS.filter((other) => other !== host)
  const onOthers = (script: string) => Promise.all(others.map((other) => fleet.on(other, script)))
  const leadsControllers = async (): Promise<boolean> => (await findControllersLeader(fleet)) === host
  await onOthers('systemctl stop flotilla-controllers')
  await until(leadsControllers, { what: `${host} leads the controllers`, ...ELECTION })
  await onOthers('systemctl start flotilla-controllers')
  return host
}
