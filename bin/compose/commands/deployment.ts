/** `flotilla compose up`, `down`, `pull` and `rollback`: translate Compose's flags for the operations on a project. */

import { collectProblems } from '../../../lib/domain/operations/compose/error.ts'
import { inServiceTerms } from '../../../lib/domain/operations/compose/wording.ts'
import type { Session } from '../../cli/client/session.ts'
import { applyLoadedProject } from '../apply.ts'
import { deleteProject, deleteProjectByName } from '../delete.ts'
import type { DeployOptions } from '../deploy/operation.ts'
import { selectServices } from '../deploy/selection.ts'
import { type PullOptions, pullProject } from '../images/pull.ts'
import { loadSelectedProject } from '../options.ts'
import { createReporter, type Reporter } from '../report.ts'
import { rollbackProject } from '../rollback.ts'
import { createServiceWaiter, type Goal } from './await-service.ts'
import { readDeployed } from './deployed.ts'
import type { LogFormatOptions } from './log-format.ts'
import { logs } from './logs.ts'
import { findProjectName, isSelectedByName, type ProjectFlags } from './project-name.ts'

interface RolloutFlags extends ProjectFlags, DeployOptions {
  readonly waitTimeout?: number
}

interface UpFlags extends RolloutFlags, LogFormatOptions {
  readonly detach?: boolean
  readonly deps?: boolean
  readonly recreate?: boolean
}

interface DownFlags extends ProjectFlags {
  readonly volumes?: boolean
  readonly removeOrphans?: boolean
  readonly timeout?: number
}

interface PullFlags extends ProjectFlags, Omit<PullOptions, 'services'> {
  readonly includeDeps?: boolean
  readonly quiet?: boolean
}

/** A service that was already running may have a long log. */
const ATTACHED_LINES = '1000'

export async function up(session: Session, services: readonly string[], flags: UpFlags): Promise<void> {
  const options = {
    ...toDeployOptions(flags),
    services,
    noDeps: flags.deps === false,
    noRecreate: flags.recreate === false,
    rerunsTasks: true,
  }
  const project = await loadSelectedProject(session, flags.files, options)
  await withDeferredSuccess(session, async (deferSuccess) => {
    await applyLoadedProject(inServiceTerms(session, flags), project, { ...options, deferSuccess })
    // An apply returns after its last write, but Compose only when the new containers have started.
    if (!flags.wait && !flags.atomic)
      await awaitServices(session, project.name, [...selectServices(project, options)], 'service_started', flags)
  })
  if (flags.detach || flags.wait || flags.atomic || flags.dryRun) return

  const report = createReporter(session)
  report.note('following the logs; Ctrl-C only detaches')
  try {
    await logs(session, services, { ...flags, namespace: project.name, follow: true, tail: ATTACHED_LINES })
  } finally {
    if (session.signal.aborted)
      report.note('detached; the services keep running until "flotilla compose stop" or "down"')
  }
}

export async function down(
  session: Session,
  services: readonly string[],
  { timeout, ...flags }: DownFlags,
): Promise<void> {
  const options = { ...flags, services, stopSeconds: timeout, ignoreNotFound: true, keepsImages: true }
  if (isSelectedByName(flags)) await deleteProjectByName(inServiceTerms(session, flags), flags.namespace, options)
  else await deleteProject(inServiceTerms(session, flags), flags.files, options)
}

export async function pull(session: Session, names: readonly string[], flags: PullFlags): Promise<void> {
  const project = await loadSelectedProject(session, flags.files, { ...flags, services: names })
  const services = selectServices(project, { services: names, noDeps: !flags.includeDeps })
  const report = createReporter(session)
  const quiet: Reporter = { ...report, note: () => {}, progress: (work) => work() }
  const isQuiet = flags.quiet || flags.progress === 'quiet'
  await pullProject(session, project, { ...flags, services }, isQuiet ? quiet : report)
}

export async function rollback(session: Session, _arguments: unknown, flags: RolloutFlags): Promise<void> {
  const name = await findProjectName(flags, session.signal)
  await withDeferredSuccess(session, async (deferSuccess) => {
    await rollbackProject(inServiceTerms(session, flags), name, { ...toDeployOptions(flags), deferSuccess })
    const { services } = await readDeployed(session, name)
    const serviceNames = services.map((service) => service.name)
    // A healthy service may still have replaced containers, which serve their open connections.
    const goal = flags.wait || flags.atomic ? 'replaced' : 'service_started'
    await awaitServices(session, name, serviceNames, goal, flags)
  })
}

/** Prints the deferred messages only if all of `work` succeeds. */
async function withDeferredSuccess(
  session: Session,
  work: (deferSuccess: (message: string) => void) => Promise<void>,
): Promise<void> {
  const messages: string[] = []
  await work((message) => messages.push(message))
  const report = createReporter(session)
  for (const message of messages) report.note(message)
}

async function awaitServices(
  session: Session,
  projectName: string,
  services: readonly string[],
  goal: Goal,
  flags: RolloutFlags,
): Promise<void> {
  if (flags.dryRun) return
  const waiter = createServiceWaiter(session, createReporter(session), projectName, flags.waitTimeout)
  await collectProblems(services.map((name) => waiter.until(name, goal)))
}

function toDeployOptions({ waitTimeout, ...flags }: RolloutFlags): DeployOptions {
  return { ...flags, ...(waitTimeout !== undefined && { timeout: `${waitTimeout}s` }) }
}
