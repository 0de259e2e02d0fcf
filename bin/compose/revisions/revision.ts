/** A revision is the whole project as an apply left it. Decides which one a rollback restores. Pure. */
import { createHash } from 'node:crypto'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { PODS } from '../../../lib/client/resources.ts'
import { listContainers, type ServiceContainer } from '../../../lib/domain/operations/compose/service-state.ts'
import {
  isServiceWorkload,
  objectKey,
  objectsOf,
  type ProjectState,
  serviceName,
} from '../../../lib/domain/operations/compose/state.ts'
import { isPodAvailable } from '../../../lib/domain/workloads/pod-state.ts'
import { canonicalJson } from '../../../lib/encoding/json.ts'
import { readAppliedManifests, toConfiguration } from '../deploy/applied.ts'
import { readConfigHash } from '../deploy/config-hash.ts'
import { withoutInputs } from '../deploy/input-record.ts'
import { listDeletions, type ProjectPlan, type ServicePlan } from '../deploy/plan.ts'

/** By the label value of each service, the settings of its rollout, which its objects do not contain. */
export type RolloutSettings = Readonly<Record<string, Pick<ServicePlan, 'name' | 'dependsOn' | 'limits' | 'profiles'>>>

export interface Revision {
  /** The manifests, except for the Namespace, the claims and the Secrets. */
  readonly objects: readonly ApiObject[]
  readonly settings: RolloutSettings
  /** The label values of the services that had run to their end. A rollback does not repeat them. */
  readonly tasks: readonly string[]
  /** The label values of the services that were failing when it was replaced. */
  readonly failing?: readonly string[]
  readonly appliedAt?: string | undefined
}

export interface History {
  /** Of the deployed services. */
  readonly settings: RolloutSettings
  /** When the deployed revision was first applied. */
  readonly appliedAt?: string | undefined
  /** The revision before the last complete one. */
  readonly previous?: Revision | undefined
  /** Set during an apply or a rollback, and after one has failed. */
  readonly unfinished?: {
    /** The fingerprint of the objects that it was to leave. */
    readonly goal: string
    /** The last complete revision. */
    readonly fallback: Revision
  }
}

export interface HistoryUpdate {
  /** To store before the plan's first write. */
  readonly before?: History
  /** To store once the plan has succeeded. */
  readonly after: History
  /** To store if a first apply fails. Stored earlier, it could use up the quota that the services' Secrets need. */
  readonly afterFailure?: History
  /** The services because of which the deployed revision is not kept. */
  readonly broken?: readonly string[]
}

export function findRollbackTarget({ unfinished, previous }: History): Revision | undefined {
  return unfinished?.fallback ?? previous
}

/**
 * `failing` are the deployed services that do not work. `restored` is the target of a rollback, to which a repeated
 * rollback must lead again if this one fails.
 */
export function planHistory(
  history: History,
  plan: ProjectPlan,
  failing: readonly string[],
  now: Date,
  restored?: Revision,
): HistoryUpdate {
  const { state } = plan
  const { unfinished } = history
  const objects = listResultingManifests(plan)
  const goal = fingerprint(objects)
  const planned = listSettings(plan)
  const settings = selectSettings({ ...history.settings, ...planned }, objects)
  if (unfinished === undefined && !state.own.some(isServiceWorkload))
    return { after: { settings, appliedAt: now.toISOString() }, afterFailure: { settings } }

  // Version 0.4.0 recorded no settings, and the file's present ones are the best guess.
  const deployed = {
    ...captureRevision(state, { ...planned, ...history.settings }),
    failing,
    appliedAt: history.appliedAt,
  }
  const broken = listBrokenServices(deployed, findRollbackTarget(history))
  // An apply that failed only in its wait is complete if the services have come up since.
  const isComplete = unfinished === undefined || (unfinished.goal === fingerprint(deployed.objects) && isUp(state))
  const revisions = [isComplete && broken.length === 0 ? deployed : undefined, unfinished?.fallback, history.previous]
  const [latest = deployed, earlier] = revisions.filter((revision) => revision !== undefined)
  const isNewRevision = fingerprint(latest.objects) !== goal
  const appliedAt = isNewRevision && !restored ? now.toISOString() : (restored ?? latest).appliedAt
  const after = { settings, appliedAt, previous: isNewRevision ? latest : earlier }
  if (fingerprint(deployed.objects) === goal) return { after }
  const before = {
    settings: { ...deployed.settings, ...settings },
    appliedAt,
    previous: restored && isNewRevision ? latest : earlier,
    unfinished: { goal, fallback: restored ?? latest },
  }
  return { before, after, broken }
}

/** Ignores a service that is unchanged, new or was already failing, which could hold the history back forever. */
function listBrokenServices(deployed: Revision, earlier: Revision | undefined): string[] {
  if (earlier === undefined) return []
  return (deployed.failing ?? []).filter((service) => {
    const before = findConfigHash(earlier, service)
    return before !== undefined && before !== findConfigHash(deployed, service) && !earlier.failing?.includes(service)
  })
}

function findConfigHash({ objects }: Revision, service: string): string | undefined {
  const workload = objects.find((object) => isServiceWorkload({ object }) && serviceName(object) === service)
  return workload && readConfigHash(workload)
}

function captureRevision(state: ProjectState, known: RolloutSettings): Revision {
  const objects = readAppliedManifests(state.own)
  const pods = objectsOf(state, PODS)
  const ended = state.own
    .filter(isServiceWorkload)
    .filter(({ object }) => listContainers(object, pods).every(hasSucceeded))
  const tasks = ended.flatMap(({ object }) => serviceName(object) ?? [])
  return { objects, settings: selectSettings(known, objects), tasks }
}

function hasSucceeded({ state, exitCode }: ServiceContainer): boolean {
  return state === 'exited' && exitCode === 0
}

function isUp(state: ProjectState): boolean {
  const pods = objectsOf(state, PODS)
  const containers = state.own.filter(isServiceWorkload).flatMap(({ object }) => listContainers(object, pods))
  return containers.every(
    (each) => each.state === 'stopped' || hasSucceeded(each) || (each.pod && isPodAvailable(each.pod)),
  )
}

function listResultingManifests(plan: ProjectPlan): ApiObject[] {
  const written = plan.manifests.filter(({ isAdditive }) => !isAdditive).map(({ object }) => toConfiguration(object))
  const deleted = listDeletions(plan).map(({ object }) => object)
  const affected = new Set([...written, ...deleted].map(objectKey))
  return [...written, ...readAppliedManifests(plan.state.own).filter((object) => !affected.has(objectKey(object)))]
}

function listSettings({ services }: ProjectPlan): RolloutSettings {
  return Object.fromEntries(
    services.map(({ name, workload, declaredDependencies: dependsOn, limits, profiles }) => [
      serviceName(workload.object),
      { name, dependsOn, limits, ...(profiles && { profiles }) },
    ]),
  )
}

function selectSettings(settings: RolloutSettings, objects: readonly ApiObject[]): RolloutSettings {
  const services = new Set(objects.map(serviceName))
  return Object.fromEntries(Object.entries(settings).filter(([service]) => services.has(service)))
}

function fingerprint(objects: readonly ApiObject[]): string {
  const texts = objects.map((object) => canonicalJson(withoutInputs(object))).toSorted()
  return createHash('sha256').update(texts.join()).digest('hex')
}
