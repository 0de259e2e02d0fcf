/** `flotilla set application`, and the commands for each of its settings. The server validates the values. */

import { UNITS_NAMESPACE } from '../../../crds/group.ts'
import type { CronJob } from '../../../crds/index.ts'
import type { HorizontalPodAutoscaler } from '../../../crds/kubernetes/autoscaling.ts'
import { PROBE_HANDLERS } from '../../../crds/kubernetes/pod/container.ts'
import { isParent, parentName } from '../../../crds/unit/unit-set.ts'
import { retryOnConflict, withResourceVersion } from '../../../lib/client/conflicts.ts'
import {
  AUTOSCALERS,
  CRON_JOBS,
  DAEMON_SETS,
  DEPLOYMENTS,
  DISRUPTION_BUDGETS,
  isOfType,
  type ResourceType,
  STATEFUL_SETS,
  UNITS,
} from '../../../lib/client/resources.ts'
import { createObject, listObjects, patchObject, readObject } from '../../../lib/domain/operations/client/objects.ts'
import {
  type Permission,
  permissionFor,
  requirePermissions,
} from '../../../lib/domain/operations/client/permissions.ts'
import { formatReference, type Reference, resolveReference } from '../../../lib/domain/operations/client/reference.ts'
import { isSameType } from '../../../lib/domain/operations/workloads/members.ts'
import { budgetSelects } from '../../../lib/domain/workloads/disruption.ts'
import type { Session } from '../client/session.ts'
import {
  type Application,
  changesSpec,
  checkSettings,
  isUnit,
  parseIntOrString,
  planSpec,
  type Settings,
} from './plan.ts'

type Replicated = Exclude<Application, CronJob>

interface ApplicationReference extends Reference {
  readonly type: ResourceType<Application>
}

interface SendOptions {
  readonly isDryRun: boolean
}

interface Write {
  readonly permission: Permission
  /** Returns the line to print. */
  readonly send: (options: SendOptions) => Promise<string>
}

const REPLICATED_TYPES = [DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, UNITS]
const MAX_ATTEMPTS = 8
/** A dry run that prints no warnings, because the real write follows, and they describe what "would" happen. */
const SILENT_DRY_RUN = { isDryRun: true, onWarning: (): void => undefined }

/** Changes the spec with one request, so that the application rolls out once. */
export async function setApplication(session: Session, word: string, settings: Settings): Promise<void> {
  checkSettings(settings)
  const { replicas, maxUnavailable } = settings
  const types = settings.limits ? [...REPLICATED_TYPES, CRON_JOBS] : REPLICATED_TYPES
  const reference = await resolveApplication(session, word, types)
  const autoscaler = replicas === undefined ? undefined : await findAutoscaler(session, reference)
  const specSettings: Settings = autoscaler ? { ...settings, replicas: undefined } : settings

  const writes: Write[] = []
  if (changesSpec(specSettings))
    writes.push({
      permission: permissionFor('patch', reference.type, reference),
      send: (options) =>
        patchSpec(session, reference, options, (application) => planSpec(application, word, specSettings)),
    })
  if (autoscaler) writes.push(prepareMinimum(session, autoscaler, Number(replicas)))
  if (maxUnavailable !== undefined) writes.push(await prepareBudget(session, reference, maxUnavailable))
  if (writes.length > 1) await checkWrites(session, writes)
  for (const write of writes) await session.out.line(await write.send({ isDryRun: false }))
}

/** Throws if the server would refuse any of the writes, so that the command does not apply only some. */
async function checkWrites(session: Session, writes: readonly Write[]): Promise<void> {
  const permissions = writes.map(({ permission }) => permission)
  await requirePermissions(session, permissions)
  for (const write of writes) await write.send({ isDryRun: true })
}

async function findAutoscaler(
  { api, signal }: Session,
  reference: Reference,
): Promise<HorizontalPodAutoscaler | undefined> {
  const scope = { namespace: reference.namespace ?? UNITS_NAMESPACE, signal }
  const { items } = await listObjects(api, AUTOSCALERS, scope)
  return items.find(
    ({ spec: { scaleTargetRef: target } }) => target.kind === reference.type.kind && target.name === reference.name,
  )
}

function prepareMinimum({ api, signal }: Session, autoscaler: HorizontalPodAutoscaler, replicas: number): Write {
  const { group, plural } = AUTOSCALERS
  const { name, namespace = UNITS_NAMESPACE } = autoscaler.metadata
  const body = { spec: { minReplicas: replicas, maxReplicas: Math.max(replicas, autoscaler.spec.maxReplicas) } }
  const send = async ({ isDryRun }: SendOptions): Promise<string> => {
    await patchObject(api, AUTOSCALERS, name, { namespace, signal, isDryRun, body })
    return `horizontalpodautoscaler/${namespace}/${name} configured with a minimum of ${replicas}`
  }
  return { permission: { verb: 'patch', group, resource: plural, namespace, name }, send }
}

async function prepareBudget(session: Session, reference: ApplicationReference, limit: string): Promise<Write> {
  const { api, signal } = session
  const application = await readApplication(session, reference)
  if (isOfType(application, CRON_JOBS))
    throw new Error(`${formatReference(reference)} has no replicas for a budget to protect`)
  const labels = readMemberLabels(application) ?? {}
  const scope = { namespace: reference.namespace ?? UNITS_NAMESPACE, signal }
  const maxUnavailable = parseIntOrString(limit)
  const budgets = { group: DISRUPTION_BUDGETS.group, resource: DISRUPTION_BUDGETS.plural, namespace: scope.namespace }

  const { items } = await listObjects(api, DISRUPTION_BUDGETS, scope)
  const existing = items.find((budget) => budgetSelects(budget, { metadata: { name: reference.name, labels } }))
  if (existing) {
    const body = { spec: { maxUnavailable, minAvailable: null } }
    const patch = async ({ isDryRun }: SendOptions): Promise<string> => {
      await patchObject(api, DISRUPTION_BUDGETS, existing.metadata.name, { ...scope, isDryRun, body })
      if (!isDryRun && existing.spec?.minAvailable !== undefined)
        session.out.note(describeReplacement("the budget's minAvailable"))
      return `poddisruptionbudget/${scope.namespace}/${existing.metadata.name} configured`
    }
    return { permission: { ...budgets, verb: 'patch', name: existing.metadata.name }, send: patch }
  }
  // An empty selector would cover the whole namespace.
  if (Object.keys(labels).length === 0)
    throw new Error(`${formatReference(reference)} has no labels for a budget to select; add some to its manifest`)
  const selector = isUnit(application) ? { matchLabels: labels } : application.spec.selector
  const name = reference.name
    .toLowerCase()
    .split(/[^a-z0-9]/)
    .filter(Boolean)
    .join('-')
  const create = async ({ isDryRun }: SendOptions): Promise<string> => {
    await createObject(
      api,
      DISRUPTION_BUDGETS,
      { metadata: { name, namespace: scope.namespace }, spec: { selector, maxUnavailable } },
      { ...scope, isDryRun },
    )
    return `poddisruptionbudget/${scope.namespace}/${name} created`
  }
  return { permission: { ...budgets, verb: 'create' }, send: create }
}

async function resolveApplication(
  session: Session,
  word: string,
  types: readonly ResourceType<Application>[],
): Promise<ApplicationReference> {
  const reference = await resolveReference(session, word)
  const type = types.find((each) => isSameType(each, reference.type))
  if (type) return { ...reference, type }
  const scale = `flotilla compose -p ${reference.namespace} scale ${reference.name}=COUNT`
  const hint = reference.type.kind === 'Service' ? `; to scale a Compose service: ${scale}` : ''
  throw new Error(`${word} is not a unit, a Deployment, a StatefulSet or a DaemonSet${hint}`)
}

async function readApplication(
  { api, signal }: Session,
  { type, namespace, name }: ApplicationReference,
): Promise<Application> {
  const application = await readObject(api, type, name, { namespace, signal })
  const parent = isUnit(application) ? parentName(application) : undefined
  if (parent) throw new Error(`${name} is an instance; change ${parent} instead`)
  return application
}

/** `plan` returns a merge patch of the spec. */
async function patchSpec(
  session: Session,
  reference: ApplicationReference,
  { isDryRun }: SendOptions,
  plan: (application: Application) => object,
): Promise<string> {
  const { api, signal } = session
  const options = { namespace: reference.namespace, signal, ...(isDryRun && SILENT_DRY_RUN) }
  const isChanged = await retryOnConflict(MAX_ATTEMPTS, async () => {
    const application = await readApplication(session, reference)
    const body = withResourceVersion({ spec: plan(application) }, application.metadata.resourceVersion)
    const patched = await patchObject(api, reference.type, reference.name, { ...options, body })
    const keptHandlers = listProbeHandlers(patched)
    const replaced = listProbeHandlers(application).find((handler, at) => handler && handler !== keptHandlers[at])
    if (replaced && !isDryRun) session.out.note(describeReplacement(`the readiness probe's ${replaced}`))
    return patched.metadata.generation !== application.metadata.generation
  })
  const name = formatReference(reference)
  if (!isChanged) return `${name} unchanged`
  const effect =
    reference.type.kind === CRON_JOBS.kind
      ? 'its next run has the change'
      : `"flotilla status ${name}" shows the rollout`
  return `${name} configured; ${effect}`
}

/** The type of the readiness probe of a Unit or of each container, if it has one. */
function listProbeHandlers(application: Application): (string | undefined)[] {
  if (isOfType(application, CRON_JOBS)) return []
  const subjects = isUnit(application) ? [application.spec] : (application.spec.template.spec?.containers ?? [])
  return subjects.map(({ readinessProbe }) => PROBE_HANDLERS.find((handler) => handler in (readinessProbe ?? {})))
}

/** An apply would add the earlier field to the new one, which the server rejects. */
function describeReplacement(field: string): string {
  return `this replaced ${field}; if a manifest sets it, change that too, or its next apply will fail`
}

function readMemberLabels(application: Replicated): Readonly<Record<string, string>> | undefined {
  if (!isUnit(application)) return application.spec.template.metadata?.labels ?? undefined
  return isParent(application) ? application.spec.template?.labels : application.metadata.labels
}
