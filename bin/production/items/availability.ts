/** The items about surviving the loss of a host. */
import { CONTROL_PLANE, formatRef } from '../../../lib/domain/diagnosis/report.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import type { MemberReport } from '../../../lib/domain/server-api/control-plane.ts'
import {
  countTolerableFailures,
  displayName,
  findHostMachines,
  isVoter,
} from '../../../lib/domain/server-api/membership.ts'
import type { Impact } from '../../../lib/domain/workloads/simulation.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import { APPLICATION_FACTS, type Application, listApplications } from '../applications.ts'
import type { Facts } from '../facts.ts'
import { ADD_MACHINE_COMMAND, about, defineItem, type Finding, failed, type Item, unknown } from '../item.ts'
import { dns } from './dns.ts'

const WANTED_SERVERS = 3
const MAX_NAMED = 3

const servers = defineItem({
  id: 'servers',
  title: 'The control plane tolerates the loss of a server',
  needs: ['etcdMembers', 'announcedServers', 'machines'],
  judge({ etcdMembers, announcedServers, machines }) {
    if (etcdMembers === undefined) {
      if (announcedServers > 1) return [unknown('the servers use an external etcd, whose members they do not report')]
      const message =
        'the only server does not manage an etcd; first move its data, as in docs/operations/high-availability.md'
      return [failed(message, addServersCommand(1))]
    }
    const tolerableFailures = countTolerableFailures(etcdMembers)
    if (tolerableFailures > 0) return []
    // During an election, healthy members look like dead ones. Without a quorum, none can be removed anyway.
    if (tolerableFailures < 0) return [failed('etcd has no quorum or is electing a leader', 'flotilla etcd status')]
    const healthy = etcdMembers.filter((member) => isVoter(member) && member.answers).length
    const dead = etcdMembers.filter(({ answers }) => !answers)
    if (dead.length === 0)
      return [failed(`the fleet has ${healthy} of ${WANTED_SERVERS} servers`, addServersCommand(healthy))]
    const removals = dead.map((member) => removalCommand(member, machines))
    const names = dead.map(displayName).join(', ')
    return [failed(`no response from ${names}; if that is permanent, run`, ...removals, addServersCommand(healthy))]
  },
})

/** Removing a machine includes its member. A ready machine may have lost only its server, and must be drained. */
function removalCommand(member: MemberReport, machines: Facts['machines']): string {
  const [machine, ...others] = findHostMachines(member, machines)
  if (machine === undefined || others.length > 0) return `flotilla etcd remove ${displayName(member)}`
  return `flotilla machine remove ${machine.metadata.name}${isMachineReady(machine) ? '' : ' --force'}`
}

function addServersCommand(existing: number): string {
  return `flotilla machine add --server ${existing > 1 ? 'root@HOST' : 'root@HOST1 root@HOST2'}`
}

const spareRoom = defineItem({
  id: 'spare-room',
  title: 'The other machines have room for the workloads of any one',
  needs: [...APPLICATION_FACTS, 'machines', 'machineLosses'],
  judge(facts) {
    if (facts.machines.filter(isMachineReady).length < 2)
      return [failed('fewer than two machines are ready', ADD_MACHINE_COMMAND)]
    const movable = new Set(
      listApplications(facts)
        .filter(canFailOver)
        .flatMap(({ members }) => members.map(({ ref }) => ref)),
    )
    return facts.machineLosses.results.flatMap((loss) => about(loss.machines.join(), judgeLoss(loss, movable)))
  },
})

/** No amount of room helps the others. A pod waits for its volume, whereas a Unit moves without its state. */
function canFailOver({ object, replicas, hasData, isPinned }: Application): boolean {
  return replicas !== undefined && !isPinned && (object.kind === 'Unit' || !hasData)
}

function judgeLoss({ findings }: Impact, movable: ReadonlySet<string>): Finding | undefined {
  if (findings.some(({ effect }) => effect === 'hidden'))
    return unknown('you may not see all results of the simulation')
  const down = findings.flatMap(({ effect, object, message }) =>
    effect === 'down' && object ? { kind: object.kind, ref: formatRef(object), message } : [],
  )
  const stranded = down.filter(({ ref }) => movable.has(ref))
  const [first] = stranded
  if (first === undefined) return undefined
  if (down.some(({ kind }) => kind === CONTROL_PLANE))
    return unknown('nothing is rescheduled without this server; fix "servers" first')
  const names = abbreviateList(
    stranded.map(({ ref }) => ref),
    MAX_NAMED,
  )
  return failed(`without it, ${names} would stay down: ${first.message ?? 'no machine fits'}`, ADD_MACHINE_COMMAND)
}

export const AVAILABILITY_ITEMS: readonly Item[] = [servers, spareRoom, dns]
