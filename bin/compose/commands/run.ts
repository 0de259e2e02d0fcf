/** `flotilla compose run`: prepares what a service of the file needs, and runs one further container of it. */
import { randomBytes } from 'node:crypto'
import { JOBS, PODS, SECRETS, STATEFUL_SETS } from '../../../lib/client/resources.ts'
import { namespaceName, workloadName } from '../../../lib/domain/compose/names.ts'
import { permissionFor, requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import { claimProject } from '../../../lib/domain/operations/compose/deploy.ts'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import { recordPins } from '../../../lib/domain/operations/compose/records.ts'
import { digestState } from '../../../lib/domain/operations/compose/state.ts'
import { inServiceTerms } from '../../../lib/domain/operations/compose/wording.ts'
import { applyAll } from '../../../lib/domain/operations/rollout/transaction.ts'
import type { Session } from '../../cli/client/session.ts'
import { applyLoadedProject, prepareWithImages } from '../apply.ts'
import { createNamespace, runOperation } from '../deploy/operation.ts'
import type { ServicePlan } from '../deploy/plan.ts'
import { selectServices } from '../deploy/selection.ts'
import { pullAhead } from '../images/pull-ahead.ts'
import { type ComposeOptions, loadSelectedProject } from '../options.ts'
import { createReporter } from '../report.ts'
import type { ComposeProject } from '../schema.ts'
import { createServiceWaiter } from './await-service.ts'
import { type DeployedProject, type DeployedService, hasEnded, readDeployed } from './deployed.ts'
import { buildOneOff, type Overrides, repeatsServer, withOverrides } from './one-off.ts'
import {
  chooseStreams,
  type ProcessOptions,
  resolveVariables,
  supportsDockerSessions,
  withoutSeparator,
} from './process-options.ts'
import { runOneOff } from './run-container.ts'

interface RunFlags
  extends ProcessOptions,
    Pick<ComposeOptions, 'build' | 'pull'>,
    Pick<Overrides, 'entrypoint' | 'capAdd' | 'capDrop' | 'volume'> {
  readonly name?: string
  readonly deps?: boolean
  readonly rm?: boolean
}

/** Returns the command's exit code. */
export async function run(
  session: Session,
  [name = '', ...words]: readonly string[],
  flags: RunFlags,
): Promise<number> {
  const report = createReporter(session)
  const streams = flags.detach ? undefined : chooseStreams(session.io, flags)
  if (streams && !(await supportsDockerSessions(session)))
    throw new ProjectError('the fleet is too old to attach to a new container; use -d, or run "flotilla upgrade"')
  const project = await loadSelectedProject(session, flags.files, { ...flags, services: [name] })
  const needed = selectServices(project, { services: [name], noDeps: flags.deps === false })
  const [deployed] = await Promise.all([readDeployed(session, project.name), requireRunPermissions(session, project)])
  const overrides = { ...flags, command: withoutSeparator(words), variables: resolveVariables(session.io, flags) }
  const jobName = chooseName(project, name, flags.name)
  refuseSecondServer(project, findRunning(deployed, name), overrides)
  const overridden = withOverrides(project, name, overrides)

  const inner = inServiceTerms(session, flags)
  const missing = [...needed].filter((each) => each !== name && findRunning(deployed, each) === undefined)
  const starting = { ...flags, services: missing, noDeps: true, noRecreate: true, rerunsTasks: true }
  if (missing.length > 0) await applyLoadedProject(inner, project, starting)
  const service = await prepareService(inner, overridden, name, flags)
  if (flags.deps !== false)
    await createServiceWaiter(session, report, project.name).untilMet(service.declaredDependencies)
  const oneOff = buildOneOff(service, { name: jobName, streams, isKept: flags.detach === true && !flags.rm })
  return await runOneOff(session, report, oneOff, streams)
}

function requireRunPermissions(session: Session, project: ComposeProject): Promise<void> {
  const scope = { namespace: namespaceName(project.name) }
  return requirePermissions(session, [
    ...[JOBS, PODS, SECRETS].map((type) => permissionFor('create', type, scope)),
    permissionFor('patch', JOBS, scope),
    permissionFor('delete', JOBS, scope),
  ])
}

function findRunning({ services }: DeployedProject, name: string): DeployedService | undefined {
  return services.find((service) => service.name === name && !service.containers.every(hasEnded))
}

function chooseName(project: ComposeProject, service: string, requested: string | undefined): string {
  if (requested === undefined) return `${workloadName(service)}-run-${randomBytes(3).toString('hex')}`
  const name = workloadName(requested)
  if (Object.keys(project.services).some((other) => workloadName(other) === name))
    throw new ProjectError(`--name ${requested} is the name of a service; choose another one`)
  return name
}

/** PostgreSQL's lock file holds a process ID, which means nothing in another container, so both servers would write. */
function refuseSecondServer(project: ComposeProject, running: DeployedService | undefined, overrides: Overrides): void {
  // Exactly the servers that write to a volume are StatefulSets.
  if (running?.type !== STATEFUL_SETS || !repeatsServer(project.services[running.name] ?? {}, overrides)) return
  const { name } = running
  const remedy = `name another command, use "flotilla compose exec ${name} COMMAND", or first run "flotilla compose stop ${name}"`
  throw new ProjectError(`service ${name} is running, and a second server could corrupt its volume; ${remedy}`)
}

/** Runs the checks and the build of an apply, but writes only the image and the missing volumes and networks. */
async function prepareService(
  session: Session,
  project: ComposeProject,
  name: string,
  flags: RunFlags,
): Promise<ServicePlan> {
  // The service itself keeps a mount that -v replaces.
  const options = { ...flags, services: [name], noDeps: true, allowDetach: flags.volume && [name] }
  const planned: ServicePlan[] = []
  await runOperation(session, {
    projectName: project.name,
    options,
    remedy: 'the command has not run',
    prepare: (operation) => prepareWithImages(operation, project),
    execute: async (operation, { plan, images, machines, isChanging }) => {
      const { transaction, lock, report } = operation
      await createNamespace(operation, plan)
      const expected = { project: project.name, stateDigest: isChanging ? digestState(plan.state) : undefined }
      if ((await claimProject(transaction, lock, expected)) === undefined) return undefined
      for (const warning of images.warnings) report.warn(warning)
      await images.send()
      await pullAhead(operation, plan, machines)
      await recordPins(transaction.session, plan.state.namespace, images.pins)
      const missing = plan.shared.filter((manifest) => transaction.planned.get(manifest)?.before === undefined)
      await applyAll(transaction, missing)
      planned.push(...plan.services)
      return missing
    },
  })
  return planned[0] as ServicePlan
}
