/** The daily Compose commands of a tenant, who has the role `edit` in the project's namespace and no other. */
import { shuffled } from '../../schedule.ts'
import { COMPOSE_SERVICES } from '../applications.ts'
import type { CommandResult } from '../evidence.ts'
import { type Operator, patienceMs } from '../operator.ts'
import { asTenant } from '../tenant.ts'
import { expectVersion, restart, writeComposeFile } from './deployments.ts'

/** Returns the command that the effect is attributed to. */
type Action = () => Promise<CommandResult>

const WAIT = '--wait --min-ready 2s'

export const compose = (args: string): string => asTenant(`flotilla compose ${args}`)

/** Builds and deploys a version of the replicated service. */
export async function composeUp(operator: Operator, version: string): Promise<CommandResult> {
  writeComposeFile(operator.run, version)
  const command = await operator.achieve(compose(`up --build ${WAIT}`))
  operator.run.versions.web = version
  return command
}

/** A rollback that has failed may have been completed, and a second one would revert it, so `up` follows instead. */
async function deployAndRollBack(operator: Operator): Promise<void> {
  const { run, step } = operator
  const previous = run.versions.web
  // The schedule may have deployed a version that `undo` has since replaced, which a rollback would bring back.
  await composeUp(operator, previous)
  await expectVersion(operator, await composeUp(operator, `v${step.number}`), 'web')
  run.versions.web = previous
  const rollback = await operator.attempt(compose(`rollback ${WAIT}`), 'success')
  await expectVersion(operator, rollback.exitCode === 0 ? rollback : await composeUp(operator, previous), 'web')
}

/** The check `rows` shows that the volume has been kept. */
export async function stopAndResume(operator: Operator, stopProject: Action, resume: Action): Promise<void> {
  const { fleet, clients, evidence } = operator.run
  const fromMs = Date.now()
  const stop = await stopProject()
  const findRunning = (): string => COMPOSE_SERVICES.filter((name) => fleet.hostsOf(name).length > 0).join() || 'none'
  await operator.expect(stop, 'the running services', 'none', findRunning, 0)

  const start = await resume()
  const probeAll = async (): Promise<string> => {
    const probes = [...fleet.published].flatMap((host) => COMPOSE_SERVICES.map((name) => clients.fetch(name, host)))
    const failure = (await Promise.allSettled(probes)).find((result) => result.status === 'rejected')
    return failure ? String(failure.reason) : 'available'
  }
  // Another operation or a crash may take a service down again, until the fleet has settled.
  await operator.expect(
    start,
    'the project',
    'available',
    probeAll,
    operator.step.isDisturbed ? patienceMs() : undefined,
  )
  for (const application of COMPOSE_SERVICES) evidence.stops.push({ application, fromMs, toMs: Date.now() })
  await expectVersion(operator, start, 'web')
}

/** Runs the service's CGI program on its volume. */
async function writeRow(operator: Operator, verb: string): Promise<void> {
  const { clients } = operator.run
  const row = clients.takeRow('notes')
  const command = await operator.achieve(compose(`${verb} -T -e QUERY_STRING=${row} notes /opt/soak/www/cgi-bin/notes`))
  const findRow = async (): Promise<string> =>
    (await clients.readRows('notes')).rows.includes(row) ? 'stored' : 'missing'
  await operator.expect(command, `row ${row} of notes`, 'stored', findRow, 0)
}

export async function runComposeCommands(operator: Operator): Promise<void> {
  const { run, step } = operator
  const command =
    (args: string): Action =>
    () =>
      operator.achieve(compose(args))
  const tasks = [
    () => deployAndRollBack(operator),
    () => restart(operator, 'web', compose('restart web')),
    () => stopAndResume(operator, command('stop'), command('start --wait')),
    () => stopAndResume(operator, command('down'), () => composeUp(operator, run.versions.web)),
    () => writeRow(operator, 'run --rm'),
    () => writeRow(operator, 'exec'),
  ]
  for (const task of shuffled(step.random, tasks)) await task()
}
