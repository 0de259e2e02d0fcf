/** `flotilla compose exec`. */

import { objectPath, PODS } from '../../../lib/client/resources.ts'
import { hasExecSettings, toExecParameters } from '../../../lib/domain/agent-api/exec-settings.ts'
import { suggestRecovery } from '../../../lib/domain/operations/client/lost-machine.ts'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import type { Session } from '../../cli/client/session.ts'
import { connectStreams } from '../../cli/machines/exec.ts'
import { findLostMachine } from '../lost-machines.ts'
import { describeStatus } from './container-status.ts'
import { readDeployed, selectContainers, selectServices } from './deployed.ts'
import {
  chooseStreams,
  type ProcessOptions,
  resolveVariables,
  supportsDockerSessions,
  withoutSeparator,
} from './process-options.ts'
import { findProjectName } from './project-name.ts'

interface ExecOptions extends ProcessOptions {
  readonly index?: number
}

/** Returns the command's exit code. */
export async function exec(
  session: Session,
  [name = '', ...words]: readonly string[],
  options: ExecOptions,
): Promise<number> {
  const { io, signal } = session
  const project = await readDeployed(session, await findProjectName(options, signal))
  const containers = selectServices(project, [name]).flatMap((service) => selectContainers(service, options.index))
  const pod = containers.find(({ state }) => state === 'running')?.pod
  if (pod === undefined) {
    const status = containers[0] ? describeStatus(containers[0], new Date()) : 'it is not deployed'
    const lost = findLostMachine(containers.slice(0, 1))
    if (lost) throw new ProjectError(`service ${name} cannot be reached: ${status}; ${suggestRecovery(lost)}`)
    throw new ProjectError(
      `service ${name} is not running: ${status}; "flotilla compose run ${name} COMMAND" uses a new container`,
    )
  }

  const settings = { ...options, env: resolveVariables(io, options).map((variable) => variable.join('=')) }
  if (hasExecSettings(settings) && !(await supportsDockerSessions(session, pod.spec.nodeName)))
    throw new ProjectError('the fleet is too old for -d, -e, -u and -w; omit them, or run "flotilla upgrade"')
  const query = toExecParameters(settings)
  for (const word of withoutSeparator(words)) query.append('command', word)
  const path = `${objectPath(PODS, pod.metadata.name, pod.metadata.namespace)}/exec`
  return await connectStreams(session, path, query, chooseStreams(io, options))
}
