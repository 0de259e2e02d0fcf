/** The control plane is restored from a backup that is older than a move of a volume, while the machines keep running. */
import { SITE } from '../../../faults/failover/site/resolver.ts'
import { toManifest } from '../../../support/availability/workloads.ts'
import type { StoreName } from '../applications.ts'
import type { CommandResult } from '../evidence.ts'
import { type Operator, patienceMs } from '../operator.ts'
import { locate, move } from './data.ts'
import { expectMembers } from './machines.ts'

const BACKUP = 'fleet.backup'
const RESTORE = `flotilla restore ${BACKUP} --data-dir /var/lib/flotilla --store etcd --cluster-init --force`
/** Created after the backup, so that its absence proves the restore. */
const MARKER = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'after-the-backup' } }

/** How a command asks whether a restored server, other than the one in its kubeconfig, replaces the original. */
const ACCEPT_COPY = /kubectl config set-cluster \S+ --server [^\s"]+/

async function rejoin(operator: Operator, servers: readonly string[]): Promise<CommandResult> {
  const add = `flotilla machine add --server ${servers.join(' ')}`
  const result = await operator.achieve(add, { asksUser: ACCEPT_COPY })
  const [acceptCopy] = ACCEPT_COPY.exec(result.output) ?? []
  if (acceptCopy === undefined) return result
  await operator.achieve(acceptCopy)
  return operator.achieve(add)
}

/** Follows "Restoring a damaged etcd" in the manual, and the notes that `restore` prints. Returns that command. */
async function restoreControlPlane(operator: Operator): Promise<CommandResult> {
  const servers = operator.run.fleet.withRole('server')
  const first = operator.step.random.pick(servers)
  const others = servers.filter((host) => host !== first).map((host) => `root@${host}`)
  await operator.achieve(`scp ${BACKUP} root@${first}:`)
  for (const host of servers) await operator.achieve(`ssh root@${host} systemctl stop flotilla-server`)
  const command = await operator.achieve(`ssh root@${first} ${RESTORE}`)
  await operator.achieve(`ssh root@${first} flotilla install server`)
  await expectMembers(operator, await rejoin(operator, others))
  await operator.achieve('flotilla backups enable')
  await operator.achieve(`flotilla ingress dns add ${SITE} --take-over`)
  return command
}

/** No command names the volume afterward, so the check `rows` excuses none of its rows. */
export async function restoreServer(operator: Operator, store: StoreName): Promise<void> {
  const { fleet } = operator.run
  await operator.achieve(`rm -f ${BACKUP} && flotilla backup ${BACKUP}`)
  await operator.achieve(`flotilla apply -f ${fleet.write('marker.json', toManifest([MARKER]))}`)
  await move(operator, store)
  const target = await locate(operator, store)

  const command = await restoreControlPlane(operator)
  const findMarker = async (): Promise<string> =>
    (await fleet.read('flotilla get configmaps -o name')).includes(MARKER.metadata.name) ? 'present' : 'gone'
  await operator.expect(command, 'an object from after the backup', 'gone', findMarker)
  await operator.expect(command, `the host of ${store}`, target, () => locate(operator, store), patienceMs())
}
