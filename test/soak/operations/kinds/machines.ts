/** The operations on machines and servers. */
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { FleetReport } from '../../../../lib/domain/diagnosis/report.ts'
import { DEPLOYED, STORES, type StoreName, type SubjectName, storeOfVolume } from '../applications.ts'
import { listCompletedBackups } from '../backups.ts'
import { parseRestores } from '../checks/rows.ts'
import type { CommandResult } from '../evidence.ts'
import type { Role } from '../fleet.ts'
import { type Operator, patienceMs } from '../operator.ts'
import { findRemedies } from '../remedies.ts'
import { locate, moveTo } from './data.ts'

const DATABASE_MEMBERS = 3
const GONE = /not found|does not exist/
const KEPT_COPY = /was not restored: \S+ keeps a copy from the move/
/** Long enough for an application whose volume stays behind to be reported. */
const MAINTENANCE_MS = 15_000

function chooseHostOf({ run, step }: Operator, application: SubjectName): string {
  const hosts = run.fleet.hostsOf(application)
  return step.random.pick(hosts.length > 0 ? hosts : [...run.fleet.members.keys()])
}

function expectVacated(operator: Operator, command: CommandResult, host: string, names: readonly SubjectName[]) {
  const findRemaining = (): string =>
    names.filter((name) => operator.run.fleet.processesOf(name, host).length > 0).join(', ') || 'none'
  return operator.expect(command, `the applications on ${host}`, 'none', findRemaining)
}

async function uncordon(operator: Operator, host: string): Promise<void> {
  const command = await operator.achieve(`flotilla uncordon ${host}`)
  const readState = async (): Promise<string> =>
    (await operator.query<Machine>(`flotilla get machine ${host}`)).spec?.unschedulable ? 'cordoned' : 'schedulable'
  await operator.expect(command, host, 'schedulable', readState)
}

/** Sometimes a first attempt times out, and the operator runs what it prints: a cancellation, and the drain again. */
export async function drain(operator: Operator, application: SubjectName): Promise<void> {
  const host = chooseHostOf(operator, application)
  const needsRemedy = operator.run.without.includes('commands')
  if (!operator.step.isDisturbed && (needsRemedy || operator.step.random.chance(0.5))) {
    const { text, output, exitCode } = await operator.attempt(`flotilla drain ${host} --timeout 1s`, 'any')
    const remedies = exitCode === 0 ? [] : operator.repairsIn(output)
    for (const remedy of remedies) await operator.attempt(remedy, 'success', { remedyFor: text })
  }
  try {
    const command = await operator.achieve(`flotilla drain ${host}`)
    await expectVacated(operator, command, host, [...DEPLOYED, 'db', 'notes'])
    await operator.pause(MAINTENANCE_MS)
  } finally {
    await uncordon(operator, host)
  }
}

export async function drainWithVolumes(operator: Operator, store: StoreName): Promise<void> {
  const host = chooseHostOf(operator, store)
  try {
    const command = await operator.achieve(`flotilla drain ${host} --move-volumes`)
    await expectVacated(operator, command, host, [...DEPLOYED, ...STORES])
    await operator.expect(command, store, 'answers', () => operator.run.clients.fetch(store).then(() => 'answers'))
  } finally {
    await uncordon(operator, host)
  }
}

export async function reboot(operator: Operator, application: SubjectName): Promise<void> {
  const { fleet } = operator.run
  const host = chooseHostOf(operator, application)
  const machine = fleet.hosts.machine(host)
  const bootBefore = machine.bootId()
  fleet.published.delete(host)
  const command = await operator.achieve(`flotilla reboot ${host}`)
  const readBoot = (): string => ([bootBefore, undefined].includes(machine.bootId()) ? 'not rebooted' : 'rebooted')
  await operator.expect(command, host, 'rebooted', readBoot, 2 * patienceMs())
}

export async function rebalance(operator: Operator): Promise<void> {
  const command = await operator.achieve('flotilla rebalance')
  if (operator.step.isDisturbed) return
  const countMoves = async (): Promise<string> =>
    String((await operator.query<{ moves: unknown[] }>('flotilla rebalance --dry-run')).moves.length)
  await operator.expect(command, 'the moves that are left', '0', countMoves)
}

/** The machines and etcd members must be exactly those that the operator has added and not removed. */
export async function expectMembers(operator: Operator, command: CommandResult): Promise<void> {
  const { fleet } = operator.run
  const format = (names: Iterable<string>): string => [...new Set(names)].toSorted().join(', ')
  const readMachines = async (): Promise<string> => {
    const { items } = await operator.query<{ items: Machine[] }>('flotilla get machines')
    return format(items.map(({ metadata }) => metadata.name))
  }
  const readServers = async (): Promise<string> =>
    format((await fleet.read('flotilla etcd members')).match(/^host\d+/gm) ?? [])
  await operator.expect(command, 'the machines', format(fleet.members.keys()), readMachines)
  await operator.expect(command, 'the etcd members', format(fleet.withRole('server')), readServers)
}

async function add(operator: Operator, role: Role): Promise<string> {
  const { fleet } = operator.run
  const host = await fleet.createHost()
  const command = await operator.achieve(`flotilla machine add ${role === 'server' ? '--server ' : ''}root@${host}`)
  fleet.members.set(host, role)
  operator.hasAddedHost = true
  await expectMembers(operator, command)
  return host
}

async function remove(operator: Operator, host: string): Promise<void> {
  const { fleet } = operator.run
  fleet.published.delete(host)
  const command = await operator.achieve(`flotilla machine remove ${host} --move-volumes`, { alreadyDone: GONE })
  await expectVacated(operator, command, host, [...DEPLOYED, ...STORES])
  await fleet.destroyHost(host)
  await expectMembers(operator, command)
}

/** The fleet has at most one machine besides its servers, so an earlier one is removed first. */
export async function addMachine(operator: Operator): Promise<void> {
  for (const host of operator.run.fleet.withRole('machine')) {
    await untilNotVictim(operator, host)
    await remove(operator, host)
  }
  await add(operator, 'machine')
}

/** A host must not be destroyed while the injector is about to restart it. */
async function untilNotVictim(operator: Operator, host: string): Promise<void> {
  if (operator.step.victims?.includes(host)) await operator.step.crashIsOver
}

/** Returns a host with the role that has the store, after adding the host or moving the store if necessary. */
async function placeOnRole(operator: Operator, store: StoreName, role: Role): Promise<string> {
  const candidates = operator.run.fleet.withRole(role)
  const current = await locate(operator, store)
  if (candidates.includes(current)) return current
  const host = candidates.length > 0 ? operator.step.random.pick(candidates) : await add(operator, role)
  await moveTo(operator, store, host)
  return host
}

/** A fleet that has got a machine only for the operation ends without one. */
export async function replace(operator: Operator, store: StoreName, role: Role): Promise<void> {
  const isReplaced = operator.run.fleet.withRole(role).length > 0
  const host = await placeOnRole(operator, store, role)
  await untilNotVictim(operator, host)
  // The member of the replicated database can move only to a host without one.
  const addsFirst = operator.run.fleet.members.size <= DATABASE_MEMBERS
  if (addsFirst) await add(operator, role)
  await remove(operator, host)
  if (isReplaced && !addsFirst) await add(operator, role)
}

async function expectReported(operator: Operator, command: CommandResult, store: StoreName): Promise<void> {
  const readReport = async (): Promise<string> => {
    const { problems } = await operator.query<FleetReport>('flotilla status --all')
    return problems.some(({ object }) => object.name.includes(store)) ? 'a problem' : 'not reported'
  }
  await operator.expect(command, `the loss of ${store}`, 'a problem', readReport, patienceMs())
}

/** The command fails while the source of a move is newer than the backup, and prints how to use either. */
async function restoreAll(operator: Operator, mayFail: boolean): Promise<CommandResult> {
  const text = 'flotilla volume restore --all'
  for (const _ of STORES) {
    const command = await operator.achieve(text, { mayFail, asksUser: KEPT_COPY })
    if (command.exitCode === 0) return command
    const question = command.output.split('\n').find((line) => KEPT_COPY.test(line)) ?? ''
    const choice = operator.step.random.pick(findRemedies(question))
    await operator.untilUndisturbed()
    await operator.achieve(choice, { remedyFor: text })
  }
  return await operator.achieve(text)
}

/** Follows the manual's guide to replacing a dead host. */
export async function lose(operator: Operator, store: StoreName, role: Role): Promise<void> {
  const { fleet, evidence } = operator.run
  const isReplaced = fleet.withRole(role).length > 0
  const host = await placeOnRole(operator, store, role)
  await untilNotVictim(operator, host)
  const backups = await operator.persist(() => listCompletedBackups(fleet))
  const hosts = await Promise.all(STORES.map((name) => locate(operator, name)))
  const lostStores = STORES.filter((_, at) => hosts[at] === host)
  operator.lostStores = lostStores
  operator.run.report(`  ${host} is lost, with ${lostStores.join(', ')}`)
  await fleet.destroyHost(host)
  fleet.lost.push(host)
  await operator.persist(async () => {
    if ((await operator.readyMachines()).includes(host)) throw new Error(`the lost ${host} is still Ready`)
  })

  // Without the removal, the restore must fail and print it as its remedy.
  const removesFirst = operator.step.random.chance(0.5)
  if (removesFirst) {
    const removal = await operator.achieve(`flotilla machine remove ${host} --force`, { alreadyDone: GONE })
    for (const name of lostStores) await expectReported(operator, removal, name)
  }
  const command = await restoreAll(operator, !removesFirst)
  await expectMembers(operator, command)
  const outputs = evidence.commands.filter(({ step }) => step === command.step).map(({ output }) => output)
  const restores = parseRestores(outputs.join('\n'))
  for (const name of lostStores) {
    const isOwn = ({ volume }: { readonly volume: string }): boolean => storeOfVolume(volume) === name
    const newestMs = Math.max(...backups.filter(isOwn).map(({ snapshotMs }) => snapshotMs))
    const isNewest = restores.filter(isOwn).some(({ backupMs }) => backupMs >= newestMs)
    await operator.expect(
      command,
      `the backup of ${name}`,
      'the newest',
      () => (isNewest ? 'the newest' : 'another'),
      0,
    )
  }
  if (isReplaced) await add(operator, role)
}
