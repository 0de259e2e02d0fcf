/** Lists the services in a project's files, including those of inactive profiles. */

import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import { ownerService } from '../../../lib/domain/operations/compose/state.ts'
import type { Listed } from '../../../lib/domain/operations/rollout/references.ts'
import { run } from '../../../lib/os/command.ts'
import type { Session } from '../../cli/client/session.ts'
import type { ComposeProject } from '../schema.ts'
import { toServiceLabel } from './ownership.ts'

const LIST_SERVICES_TIMEOUT_MS = 120_000

/** Resolves with label values. Runs Compose again only if a `deployed` workload is of no active service. */
export async function listDeclaredServices(
  { signal }: Session,
  project: ComposeProject,
  deployed: readonly Listed[],
): Promise<Set<string>> {
  const toLabels = (names: readonly string[]): string[] => names.map((name) => toServiceLabel(project, name))
  const active = new Set(toLabels(Object.keys(project.services)))
  if (deployed.every(({ object }) => active.has(ownerService(object)))) return active

  const [program, ...flags] = project.command
  const { code, stdout, stderr } = await run(program, [...flags, '--profile', '*', 'config', '--services'], {
    env: process.env,
    cwd: process.cwd(),
    timeoutMs: LIST_SERVICES_TIMEOUT_MS,
    what: 'docker compose config',
    signal,
  })
  if (code !== 0) throw new ProjectError(`Compose cannot list the services of all profiles: ${stderr.trim()}`)
  return new Set([...active, ...toLabels(stdout.split('\n').filter((name) => name !== ''))])
}
