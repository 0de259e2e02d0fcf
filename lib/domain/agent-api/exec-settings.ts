/** The settings of `docker exec` that Kubernetes lacks, as parameters of `pods/NAME/exec`. Pure. */
import { isTrue } from '../../http/query.ts'

export interface ExecSettings {
  /** `NAME=value` */
  readonly env?: readonly string[] | undefined
  /** `USER[:GROUP]`, by name or number. */
  readonly user?: string | undefined
  readonly workdir?: string | undefined
  /** The session ends when the command has started, and the command keeps running. */
  readonly detach?: boolean | undefined
}

export function toExecParameters({ env = [], user, workdir, detach }: ExecSettings): URLSearchParams {
  const query = new URLSearchParams(env.map((variable): [string, string] => ['env', variable]))
  if (user) query.set('user', user)
  if (workdir) query.set('workdir', workdir)
  if (detach) query.set('detach', 'true')
  return query
}

export function parseExecSettings(query: URLSearchParams): ExecSettings {
  return {
    env: query.getAll('env'),
    user: query.get('user') || undefined,
    workdir: query.get('workdir') || undefined,
    detach: isTrue(query.get('detach')),
  }
}

export function hasExecSettings(settings: ExecSettings): boolean {
  return toExecParameters(settings).size > 0
}
