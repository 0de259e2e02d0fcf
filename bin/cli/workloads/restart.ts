/** `flotilla restart`. */
import { parseDurationMs } from '../../../crds/kind/duration.ts'
import { DEPLOYMENTS, PODS, type ResourceType, UNITS } from '../../../lib/client/resources.ts'
import { requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import { formatReference, parseReference, type Reference } from '../../../lib/domain/operations/client/reference.ts'
import { cancelRestart } from '../../../lib/domain/operations/units/restart.ts'
import { POD_OWNERS, restartObject, toRestartPermission } from '../../../lib/domain/operations/workloads/restart.ts'
import { resolveKindWord } from '../client/kind-word.ts'
import type { Session } from '../client/session.ts'

interface RestartOptions {
  readonly namespace?: string
  /** For each workload, pod or instance of a unit. */
  readonly timeout: string
  readonly cancel?: boolean
}

const RESTARTABLE: readonly ResourceType[] = [UNITS, PODS, DEPLOYMENTS, ...POD_OWNERS]

/** Stops at the first object that does not come back, and returns 1. */
export async function restart(session: Session, words: readonly string[], options: RestartOptions): Promise<number> {
  const timeoutMs = parseDurationMs(options.timeout)
  const named = await resolveKindWord(session, words, options)
  const references = named.map((word) => parseRestartable(word, session.api.namespace))
  if (options.cancel) return await cancelRestarts(session, references)
  if (references.length > 1) await requirePermissions(session, references.map(toRestartPermission))
  for (const reference of references) if (!(await restartObject(session, reference, timeoutMs))) return 1
  return 0
}

async function cancelRestarts(session: Session, references: readonly Reference[]): Promise<number> {
  const other = references.find(({ type }) => type !== UNITS)
  if (other)
    throw new Error(`--cancel works only for units, not for ${formatReference(other)}; see "kubectl rollout --help"`)
  for (const { name } of references) await cancelRestart(session, name)
  return 0
}

function parseRestartable(word: string, namespace: string): Reference {
  const reference = parseReference(word, namespace)
  if (reference && RESTARTABLE.includes(reference.type)) return reference
  const hints: Readonly<Record<string, string>> = {
    Service: `name its workload, or for a Compose service: flotilla compose -p ${reference?.namespace} restart ${reference?.name}`,
    Job: 'a Job runs once; delete it and apply it again',
    CronJob: `to run it now: kubectl -n ${reference?.namespace} create job NAME --from=cronjob/${reference?.name}`,
    Machine: `to reboot it: flotilla reboot ${reference?.name}`,
  }
  const hint = hints[reference?.type.kind ?? ''] ?? 'name a unit, pod, Deployment, StatefulSet, DaemonSet or ReplicaSet'
  throw new Error(`cannot restart ${word}: ${hint}`)
}
