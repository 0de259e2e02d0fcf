/** Runs `flotilla compose rollback`, `stop` and `start` with the user's credentials. */

import { PROJECT_LABEL } from '../../../crds/keys/compose.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { HISTORY_SECRET } from '../../../crds/kubernetes/compose-labels.ts'
import type { FailoverOptions } from '../../../lib/client/failover.ts'
import { objectPath, SECRETS } from '../../../lib/client/resources.ts'
import { namespaceName } from '../../../lib/domain/compose/names.ts'
import type { RollbackResult } from '../../../lib/domain/server-api/project-commands.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { Termination } from '../../cli/terminal/io.ts'
import type { ProjectCommand } from './compose-session.ts'
import { requestUpstream } from './proxy.ts'
import { HttpError } from './responses.ts'
import type { UserSession } from './sessions.ts'
import type { Upstream } from './upstream.ts'

type Body = Readonly<Record<string, unknown>>

interface Project {
  readonly name: string
  readonly namespace: string
  /** As in a `RollbackResult`. */
  readonly version: string
}

const MAX_RUNNING = 3
const TIMEOUT_MS = 30 * 60_000

export class ProjectCommands {
  readonly #upstream: Upstream
  /** The user of each running command, by namespace. The loopback console's only user has no name. */
  readonly #running = new Map<string, string | undefined>()
  readonly #closed = new AbortController()

  constructor(upstream: Upstream) {
    this.#upstream = upstream
  }

  /** Takes an unchecked `RollbackRequest`. */
  async rollBack(user: UserSession, { namespace, confirmed }: Body): Promise<RollbackResult> {
    const project = await this.#readProject(user, namespace)
    const { version } = project
    // A repeated rollback would bring back the deployment that the first one reverted.
    if (confirmed !== undefined && confirmed !== version)
      throw new HttpError(409, 'The project has changed since the preview. Close this dialog and review it again.')
    const output = await this.#compose(user, project, { action: confirmed === undefined ? 'preview' : 'rollback' })
    return { version, output }
  }

  /** Takes an unchecked `ServiceRequest`. */
  async changeService(user: UserSession, { namespace, service, action }: Body): Promise<{ output: string }> {
    if (action !== 'stop' && action !== 'start') throw new HttpError(400, '"action" must be "stop" or "start"')
    if (typeof service !== 'string' || !/^\w[\w.-]{0,252}$/.test(service))
      throw new HttpError(400, '"service" must be the name of a Compose service')
    return { output: await this.#compose(user, await this.#readProject(user, namespace), { action, service }) }
  }

  /** Returns the output. The command continues if the browser disconnects. */
  async #compose(user: UserSession, { name, namespace }: Project, command: ProjectCommand): Promise<string> {
    const isUserBusy = user.name !== undefined && [...this.#running.values()].includes(user.name)
    if (isUserBusy || this.#running.has(namespace) || this.#running.size >= MAX_RUNNING)
      throw new HttpError(429, 'Another rollback, stop or start is in progress. Try again when it has finished.')
    this.#running.set(namespace, user.name)
    try {
      const { runProjectCommand } = await import('./compose-session.ts')
      const connection = await this.#connectAs(user)
      return await withDeadline(this.#closed.signal, TIMEOUT_MS, (signal) =>
        runProjectCommand(connection, name, command, signal),
      )
    } finally {
      this.#running.delete(namespace)
    }
  }

  close(): void {
    this.#closed.abort(new Termination('the console is stopping'))
  }

  /** Also keeps a user without access to the project from starting a command. */
  async #readProject(user: UserSession, namespace: unknown): Promise<Project> {
    if (typeof namespace !== 'string' || namespaceName(namespace) !== namespace)
      throw new HttpError(400, '"namespace" must be the namespace of a Compose project')
    const path = objectPath(SECRETS, HISTORY_SECRET, namespace)
    const { statusCode, body } = await requestUpstream(this.#upstream, user.authHeaders, path, { method: 'GET' })
    const { metadata, message } = (await body.json()) as ApiObject
    if (statusCode !== 200 && statusCode !== 404) throw new HttpError(statusCode, String(message))
    const project = metadata?.labels?.[PROJECT_LABEL]
    // A tenant can edit the label, which must not lead an administrator to another project.
    if (project === undefined || namespaceName(project) !== namespace)
      throw new HttpError(404, 'No deployment of this project is recorded. Run "flotilla compose up".')
    return { name: project, namespace, version: metadata.resourceVersion ?? '' }
  }

  async #connectAs(user: UserSession): Promise<FailoverOptions> {
    const { source } = this.#upstream
    const connection = source.load()
    if (source.paths) return connection

    const { authorization = '' } = await user.authHeaders()
    const { kubeconfig } = connection
    kubeconfig.users = [{ name: 'user', token: authorization.replace(/^Bearer /, '') }]
    kubeconfig.contexts = kubeconfig.contexts.map((context) => ({ ...context, user: 'user' }))
    return connection
  }
}
