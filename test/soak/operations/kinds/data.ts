/** The operations on volumes and backups. */
import type { BackupPolicy } from '../../../../crds/backup/backup-policy.ts'
import { type StoreName, VOLUMES } from '../applications.ts'
import { listCompletedBackups } from '../backups.ts'
import { backupPolicyManifest } from '../manifests.ts'
import type { Operator, Run } from '../operator.ts'

export function applyPolicyCommand({ fleet, without }: Run, spec: object = {}): string {
  const manifest = backupPolicyManifest({ ...spec, ...(without.includes('backups') && { freeze: false }) })
  return `flotilla apply -f ${fleet.write('policy.json', manifest)}`
}

export async function backUp(operator: Operator, store: StoreName): Promise<void> {
  // The control needs tables that are newer than their log, because PostgreSQL recovers from the opposite order.
  const volume = operator.run.without.includes('backups')
    ? VOLUMES[store][0]
    : operator.step.random.pick(VOLUMES[store])
  const command = await operator.achieve(`flotilla volume backup ${volume}`)
  const [, id = 'none'] = /: snapshot (\w+)/.exec(command.output) ?? []
  const isListed = async (): Promise<string> => {
    const backups = await listCompletedBackups(operator.run.fleet)
    return backups.some(({ snapshot }) => snapshot.startsWith(id)) ? 'Completed' : 'not listed'
  }
  await operator.expect(command, `snapshot ${id}`, 'Completed', isListed)
}

function summarize(rows: readonly number[]): string {
  const distinct = [...new Set(rows)]
  return `${distinct.length} rows with the sum ${distinct.reduce((sum, row) => sum + row, 0)}`
}

/** Restores one of the last backups that the test has read itself, and expects exactly its rows. */
export async function restore(operator: Operator, store: StoreName): Promise<void> {
  const { evidence, clients } = operator.run
  const usable = evidence.backups.filter((backup) => backup.store === store && backup.rows.includes(0))
  const { snapshots, rows } = operator.step.random.pick(usable.slice(-3))
  const firstLaterRow = clients.nextRow(store)
  const command = await operator.achieve(`flotilla volume restore ${VOLUMES[store][0]} --snapshot ${snapshots[0]}`)
  const readEarlierRows = async (): Promise<string> =>
    summarize((await clients.readRows(store)).rows.filter((row) => row < firstLaterRow))
  await operator.expect(command, `the data of ${store}`, summarize(rows), readEarlierRows, 0)
}

/** Waits until the store runs, and returns its host. */
export function locate(operator: Operator, store: StoreName): Promise<string> {
  return operator.persist(() => {
    const hosts = operator.run.fleet.hostsOf(store)
    if (hosts.length === 0) throw new Error(`${store} runs nowhere`)
    return hosts.join(', ')
  })
}

/** Sometimes names only one of several claims, because the controller must add the others. */
export async function moveTo(operator: Operator, store: StoreName, target: string): Promise<void> {
  const { random } = operator.step
  const named = random.chance(0.5) ? VOLUMES[store] : [random.pick(VOLUMES[store])]
  const command = await operator.achieve(`flotilla volume move ${named.join(' ')} --to ${target}`)
  await operator.expect(command, `the host of ${store}`, target, () => locate(operator, store))
}

export async function move(operator: Operator, store: StoreName): Promise<void> {
  const source = await locate(operator, store)
  const others = [...operator.run.fleet.members.keys()].filter((host) => host !== source)
  await moveTo(operator, store, operator.step.random.pick(others))
}

/** Starts scheduled backups, which then coincide with later steps, and shortens the retention. */
export async function changePolicy(operator: Operator): Promise<void> {
  const { run, step } = operator
  const retention = { keepLast: 1 + step.random.below(2), keepDaily: 0, keepWeekly: 0, keepMonthly: 0 }
  const spec = { schedule: `*/${3 + step.random.below(4)} * * * *`, retention }
  const command = await operator.achieve(`${applyPolicyCommand(run, spec)} --atomic --min-ready 1s`)
  const readPolicy = async (): Promise<string> => {
    const stored = await operator.query<BackupPolicy>('flotilla get backuppolicy default')
    return JSON.stringify({ schedule: stored.spec.schedule, retention: stored.spec.retention })
  }
  await operator.expect(command, 'the policy', JSON.stringify(spec), readPolicy)
}

/** A shorter retention takes effect after a day, so no run may lose a backup. */
export async function expectBackupsKept(operator: Operator): Promise<void> {
  const { fleet, evidence } = operator.run
  const taken = evidence.backups.flatMap(({ snapshots }) => snapshots)
  const command = await operator.achieve('flotilla backups restic check --no-lock --read-data')
  const findMissing = async (): Promise<string> => {
    const listed = (await listCompletedBackups(fleet)).map(({ snapshot }) => snapshot)
    const stored = await fleet.read('flotilla backups restic list snapshots --no-lock')
    return taken.filter((id) => !listed.includes(id) || !stored.includes(id)).join(', ') || 'none'
  }
  await operator.expect(command, 'the backups that are no longer listed or stored', 'none', findMissing)
}
