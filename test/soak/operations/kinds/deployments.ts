/** The operations that change an application. */
import { scaledTimeout } from '../../../../lib/time/timeouts.ts'
import { type DeployedName, WORKLOADS } from '../applications.ts'
import { sendingLimitMs } from '../checks/alerts.ts'
import type { CommandResult, Notification } from '../evidence.ts'
import { BROKEN, composeFile, ledgerManifest, slowManifest } from '../manifests.ts'
import { type Operator, patienceMs, type Run } from '../operator.ts'

interface Replica {
  readonly version: string
  readonly startedS: number
}

/** Enough to reach both replicas through every machine. */
const SAMPLES = 12
/** The page of the slow Unit has the time at which it became warm. */
const WARM_UP_S: Readonly<Record<DeployedName, number>> = { slow: 5, web: 0 }
const BROKEN_TIMEOUT_MS = 15_000
const OUTAGE_MARGIN_MS = 10_000

export function writeComposeFile({ fleet }: Run, version: string): string {
  return fleet.write('compose.yaml', composeFile(version))
}

/** Writes the manifest of a version, and returns the command that applies it. */
export function applyCommand(run: Run, application: DeployedName, version: string): string {
  const { fleet, without } = run
  const file =
    application === 'web'
      ? writeComposeFile(run, version)
      : fleet.write('slow.json', slowManifest(version, !without.includes('requests')))
  return `flotilla apply -f ${file}`
}

export function applyLedgerCommand({ fleet, without }: Run, isBroken = false): string {
  const manifest = ledgerManifest(without.includes('rows') ? 'reschedule' : 'none', isBroken)
  return `flotilla apply -f ${fleet.write('ledger.json', manifest)}`
}

async function sampleReplicas({ run }: Operator, application: DeployedName): Promise<Replica[]> {
  const replicas: Replica[] = []
  while (replicas.length < SAMPLES) {
    const [version = '', time] = (await run.clients.fetch(application)).split(' ')
    replicas.push({ version, startedS: Number(time) - WARM_UP_S[application] })
  }
  return replicas
}

/** The application must serve only its last good version. */
export function expectVersion(operator: Operator, command: CommandResult, name: DeployedName, withinMs?: number) {
  const readVersions = async (): Promise<string> => {
    const replicas = await sampleReplicas(operator, name)
    return [...new Set(replicas.map(({ version }) => version))].toSorted().join(', ')
  }
  return operator.expect(command, `the versions of ${name}`, operator.run.versions[name], readVersions, withinMs)
}

export async function rollOut(operator: Operator, application: DeployedName, version: string): Promise<void> {
  const flag = operator.step.random.pick(['--wait', '--atomic'])
  const command = await operator.achieve(`${applyCommand(operator.run, application, version)} ${flag} --min-ready 2s`)
  operator.run.versions[application] = version
  await expectVersion(operator, command, application)
}

export function deploy(operator: Operator, application: DeployedName): Promise<void> {
  return rollOut(operator, application, `v${operator.step.number}`)
}

/** How long a deployment of the broken version waits. */
export const brokenTimeoutS = (): number => Math.round(scaledTimeout(BROKEN_TIMEOUT_MS) / 1_000)

function applyBroken(operator: Operator, application: DeployedName, flag: string): Promise<CommandResult> {
  return operator.attempt(
    `${applyCommand(operator.run, application, BROKEN)} ${flag} --timeout ${brokenTimeoutS()}s`,
    'failure',
  )
}

export async function deployBrokenAtomically(operator: Operator, application: DeployedName): Promise<void> {
  const command = await applyBroken(operator, application, '--atomic')
  if (/was reverted|nothing was changed/.test(command.output))
    return await expectVersion(operator, command, application)
  if (!operator.step.isDisturbed) throw new Error(`"${command.text}" did not revert its changes`)
  await rollOut(operator, application, operator.run.versions[application])
}

/** An undo that has failed may have been applied, and a second one would revert it, so the manifest is applied then. */
async function undoOrApply(operator: Operator, application: DeployedName, failed?: CommandResult): Promise<void> {
  const printed = failed && operator.repairsIn(failed.output).find((remedy) => remedy.startsWith('flotilla undo '))
  const text = printed ?? `flotilla undo ${WORKLOADS[application]}`
  const command = await operator.attempt(text, 'success', failed ? { remedyFor: failed.text } : {})
  if (command.exitCode === 0) await expectVersion(operator, command, application, patienceMs())
  else await rollOut(operator, application, operator.run.versions[application])
}

export async function deployBrokenAndUndo(operator: Operator, application: DeployedName): Promise<void> {
  const command = await applyBroken(operator, application, '--wait')
  const isApplied = command.output.includes('the changes remain applied') && /\bconfigured\b/.test(command.output)
  if (isApplied) await undoOrApply(operator, application, command)
  else await rollOut(operator, application, operator.run.versions[application])
}

export async function deployAndUndo(operator: Operator, application: DeployedName): Promise<void> {
  const previous = operator.run.versions[application]
  await deploy(operator, application)
  operator.run.versions[application] = previous
  await undoOrApply(operator, application)
}

export async function restart(
  operator: Operator,
  application: DeployedName,
  text = `flotilla restart ${WORKLOADS[application]}`,
): Promise<void> {
  const startS = Math.floor(Date.now() / 1_000)
  const command = await operator.achieve(text)
  const countOld = async (): Promise<string> =>
    String((await sampleReplicas(operator, application)).filter(({ startedS }) => startedS < startS).length)
  await operator.expect(command, `responses from old processes of ${application}`, '0', countOld)
}

/** Breaks the SQLite Unit without waiting, and repairs it only after a notification, with the command in that. */
export async function causeOutage(operator: Operator): Promise<void> {
  const { run, step } = operator
  const { toMs: brokenMs } = await operator.achieve(applyLedgerCommand(run, true))
  const findMessage = (): Notification | undefined =>
    run.evidence.notifications.find(
      ({ type, atMs, object }) => type === 'problem' && atMs > brokenMs && object === 'unit/ledger.service',
    )
  const endMs = brokenMs + sendingLimitMs(run.evidence, step.victims !== undefined) + OUTAGE_MARGIN_MS
  while (findMessage() === undefined && Date.now() < endMs) await operator.pause(500)

  const [remedy] = operator.repairsIn(findMessage()?.undo ?? '')
  const undone = remedy ? await operator.attempt(remedy, 'success', { remedyFor: 'the notification' }) : undefined
  const command = undone?.exitCode === 0 ? undone : await operator.achieve(applyLedgerCommand(run))
  await operator.expect(command, 'ledger', 'answers', () => run.clients.fetch('ledger').then(() => 'answers'))
}
