/** The command of an atomic deployment is killed, and the server must finish or revert it. */
import type { Rollout } from '../../../../crds/rollout/rollout.ts'
import type { FleetReport } from '../../../../lib/domain/diagnosis/report.ts'
import { isFinished } from '../../../../lib/domain/rollouts/state.ts'
import { type DeployedName, PROJECT } from '../applications.ts'
import type { CommandResult } from '../evidence.ts'
import { KILLED } from '../fleet.ts'
import { BROKEN } from '../manifests.ts'
import { type Operator, patienceMs } from '../operator.ts'
import { asUserOf } from '../tenant.ts'
import { compose } from './compose.ts'
import { applyCommand, brokenTimeoutS, expectVersion, rollOut, writeComposeFile } from './deployments.ts'

interface Killed {
  readonly command: CommandResult
  /** Its name and namespace, as the arguments of a command. */
  readonly rollout: string
  readonly name: string
}

const NAMESPACES: Readonly<Record<DeployedName, string>> = { slow: 'default', web: PROJECT }
const PID_FILE = 'deployment.pid'
/** Long enough that a good deployment is still running when the test has seen its Rollout. */
const MIN_READY = '--min-ready 10s'
const GOOD_TIMEOUT_S = 300
const POLL_MS = 500

/** The tenant deploys the Compose project. */
function deployCommand({ run }: Operator, application: DeployedName, version: string): string {
  const timeoutS = version === BROKEN ? brokenTimeoutS() : GOOD_TIMEOUT_S
  if (application === 'slow')
    return `${applyCommand(run, application, version)} --atomic ${MIN_READY} --timeout ${timeoutS}s`
  writeComposeFile(run, version)
  return compose(`up --build --atomic ${MIN_READY} --wait-timeout ${timeoutS}`)
}

/** Resolves with undefined if a disturbance has made the command fail without a Rollout that has started. */
async function deployAndKill(operator: Operator, application: DeployedName, version: string) {
  const namespace = NAMESPACES[application]
  const listStarted = async (): Promise<string[]> => {
    const { items } = await operator.query<{ items: Rollout[] }>(`flotilla get rollouts -n ${namespace}`)
    return items.flatMap(({ metadata, status }) => (status?.phase === undefined ? [] : metadata.name))
  }
  const earlier = await listStarted()
  const findNew = async (): Promise<string | undefined> => (await listStarted()).find((one) => !earlier.includes(one))

  let isRunning = true
  const text = `${deployCommand(operator, application, version)} & echo $! >${PID_FILE}; wait $!`
  const deploy = (): Promise<CommandResult> =>
    operator.attempt(text, 'any').finally(() => {
      isRunning = false
    })
  const kill = async (): Promise<void> => {
    while (isRunning && (await findNew()) === undefined) await operator.pause(POLL_MS)
    if (isRunning) await operator.run.fleet.shell(`kill -KILL $(cat ${PID_FILE})`)
  }
  const [command] = await Promise.all([deploy(), kill()])
  if (command.exitCode !== KILLED && !operator.step.isDisturbed)
    throw new Error(`"${text}" exited with ${command.exitCode} before it was killed`)

  await operator.untilUndisturbed()
  const name = await findNew()
  return name === undefined ? undefined : { command, name, rollout: `${name} -n ${namespace}` }
}

/** Only reads, so that nothing but the server can have ended the Rollout. */
async function waitForEnd(operator: Operator, { rollout }: Killed): Promise<Rollout> {
  for (const endMs = Date.now() + GOOD_TIMEOUT_S * 1_000 + patienceMs(); ; await operator.pause(4 * POLL_MS)) {
    const current = await operator.query<Rollout>(`flotilla get rollout ${rollout}`)
    if (isFinished(current) || Date.now() > endMs) return current
  }
}

/** The killed command has not printed the failure, so it is a problem until the operator dismisses it. */
async function expectFailureReported(operator: Operator, { command, name }: Killed): Promise<void> {
  const readReport = async (): Promise<string> => {
    const { problems } = await operator.query<FleetReport>('flotilla status --all')
    return problems.some(({ object }) => object.name === name) ? 'a problem' : 'not reported'
  }
  await operator.expect(command, `rollout/${name}`, 'a problem', readReport, patienceMs())
}

async function killDeployment(operator: Operator, application: DeployedName, version: string): Promise<void> {
  const { run, step } = operator
  const killed = await deployAndKill(operator, application, version)
  if (killed === undefined) return await rollOut(operator, application, run.versions[application])

  const { command, name, rollout } = killed
  const { status } = await waitForEnd(operator, killed)
  const phase = status?.phase ?? 'Pending'
  const intended = version === BROKEN ? 'Reverted' : 'Succeeded'
  // A disturbance may fail a good version too, which must then leave the previous one.
  const isExcused = step.isDisturbed && ['Rejected', 'Reverted'].includes(phase)
  if (!isExcused) await operator.expect(command, `rollout/${name}`, intended, () => phase, 0)
  const hasSucceeded = phase === 'Succeeded'
  if (hasSucceeded) run.versions[application] = version
  await expectVersion(operator, command, application)

  if (!hasSucceeded && command.exitCode === KILLED) await expectFailureReported(operator, killed)
  const attach = asUserOf(command.text, `flotilla apply --attach ${rollout}`)
  await operator.attempt(attach, hasSucceeded ? 'success' : 'failure')
  if (hasSucceeded) return
  await operator.achieve(asUserOf(command.text, `flotilla delete rollout ${rollout}`), { alreadyDone: /not found/ })
}

export function killGoodDeployment(operator: Operator, application: DeployedName): Promise<void> {
  return killDeployment(operator, application, `v${operator.step.number}`)
}

export function killBrokenDeployment(operator: Operator, application: DeployedName): Promise<void> {
  return killDeployment(operator, application, BROKEN)
}
