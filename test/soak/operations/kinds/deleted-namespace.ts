/** The namespace of the Compose project is deleted by mistake, and brought back with the manual's commands. */
import type { FleetReport } from '../../../../lib/domain/diagnosis/report.ts'
import { PROJECT, PROJECT_LABEL, VOLUMES } from '../applications.ts'
import { isAcknowledged } from '../checks/rows.ts'
import type { CommandResult } from '../evidence.ts'
import { type Operator, patienceMs } from '../operator.ts'
import { composeUp, stopAndResume } from './compose.ts'

const NAMESPACE = `namespace/${PROJECT}`

async function undoDeletion(operator: Operator): Promise<void> {
  const command = await operator.achieve(`flotilla undo ${NAMESPACE}`)
  const readLabeled = async (): Promise<string> => {
    const names = await operator.run.fleet.read(`flotilla get namespaces -l ${PROJECT_LABEL} -o name`)
    return names.split('\n').includes(NAMESPACE) ? 'restored' : 'missing'
  }
  await operator.expect(command, `the label of ${NAMESPACE}`, 'restored', readLabeled)
}

/** The service starts on a new volume, which must not go unnoticed. */
async function deployWithoutData(operator: Operator): Promise<void> {
  operator.emptiedStores = ['notes']
  const command = await composeUp(operator, operator.run.versions.web)
  const readReport = async (): Promise<string> => {
    const { problems } = await operator.query<FleetReport>('flotilla status --all')
    return problems.some(({ cause }) => cause.reason === 'StateLost') ? 'a problem' : 'not reported'
  }
  await operator.expect(command, 'the empty volume of notes', 'a problem', readReport, patienceMs())
}

/** The tenant's deployment shows that the undo has restored their access. */
async function bringBack(operator: Operator): Promise<CommandResult> {
  const { run, step } = operator
  const revert = () => operator.achieve(`flotilla volume revert ${VOLUMES.notes[0]}`)
  // A repeated undo or revert would take back the first one, so the operator waits for the end of a crash.
  await operator.untilUndisturbed()
  await undoDeletion(operator)
  if (step.random.chance(0.5)) {
    await deployWithoutData(operator)
    return await revert()
  }
  await revert()
  return await composeUp(operator, run.versions.web)
}

/** The check `rows` excuses the rows since the time that a revert prints. Those before the deletion need no excuse. */
export async function deleteNamespace(operator: Operator): Promise<void> {
  const { clients, evidence } = operator.run
  const firstRow = clients.nextRow('notes')
  const { rows: earlierRows } = await operator.persist(() => clients.readRows('notes'))
  const remove = () => operator.achieve(`flotilla delete ${NAMESPACE} --timeout 3m`, { alreadyDone: /not found/ })
  const resume = async (): Promise<CommandResult> => {
    const writes = evidence.requests.filter((request) => request.application === 'notes' && isAcknowledged(request))
    const lastRows = writes.flatMap(({ row = 0 }) => (row >= firstRow ? row : []))
    const command = await bringBack(operator)
    const countMissing = async (): Promise<string> => {
      const present = new Set((await clients.readRows('notes')).rows)
      return String([...earlierRows, ...lastRows].filter((row) => !present.has(row)).length)
    }
    await operator.expect(command, 'the missing rows of notes', '0', countMissing, 0)
    return command
  }
  await stopAndResume(operator, remove, resume)
}
