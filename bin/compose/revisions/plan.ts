/** Plans the return to a revision like an apply of its manifests. Pure. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { CLAIMS, SECRETS } from '../../../lib/client/resources.ts'
import { specOf } from '../../../lib/domain/history/content.ts'
import { isStopped, withStop } from '../../../lib/domain/operations/compose/service-state.ts'
import {
  isServiceWorkload,
  objectKey,
  type ProjectState,
  podTemplate,
  serviceName,
} from '../../../lib/domain/operations/compose/state.ts'
import { podSources } from '../../../lib/domain/workloads/pod-sources.ts'
import { readAppliedManifests } from '../deploy/applied.ts'
import { readConfigHash } from '../deploy/config-hash.ts'
import { listRecordedDirectories, withDirectory } from '../deploy/directory-record.ts'
import { type DesiredService, type ProjectPlan, planProject } from '../deploy/plan.ts'
import { orderByDependencies } from '../mapping/index.ts'
import type { Revision } from './revision.ts'

export function planRollback(revision: Revision, state: ProjectState): ProjectPlan {
  const workloads = revision.objects.filter((object) => isServiceWorkload({ object }))
  const services = workloads.flatMap((workload) => restoreService(workload, revision, state) ?? [])
  const [directory] = listRecordedDirectories(state)
  const shared = revision.objects
    .filter((object) => serviceName(object) === undefined)
    .map((object) => (directory === undefined ? object : withDirectory(object, directory)))
  const options = { declaredServices: listServices(revision), removeOrphans: true }
  return planProject({ shared, services: orderByDependencies(services) }, state, options)
}

/** Returns their label values. */
export function listServices({ objects }: Revision): Set<string> {
  return new Set(objects.flatMap((object) => serviceName(object) ?? []))
}

/** Undefined for a task that is still deployed in this version, which thus keeps its result and its log. */
function restoreService(workload: ApiObject, revision: Revision, state: ProjectState): DesiredService | undefined {
  const label = serviceName(workload) ?? ''
  const { name = label, limits = {}, profiles } = revision.settings[label] ?? {}
  const objects = revision.objects.filter((object) => serviceName(object) === label && !isServiceWorkload({ object }))
  const service = { name, workload, objects, limits, profiles, dependsOn: listDependencies(name, revision) }
  if (!isOneShotInRevision(name, revision))
    return wasStoppedByHand(workload, state) ? { ...service, workload: withStop(workload) } : service
  const deployed = state.own.find(({ object }) => objectKey(object) === objectKey(workload))
  if (deployed && readConfigHash(deployed.object) === readConfigHash(workload)) return undefined
  // An old migration must not run on newer data. A Job without completions is complete at once.
  const noContainers = workload.kind === 'Job' ? { completions: 0 } : { replicas: 0 }
  return { ...service, workload: { ...workload, spec: { ...specOf(workload), ...noContainers } } }
}

export function isOneShotInRevision(name: string, { settings, tasks }: Revision): boolean {
  const dependencies = Object.values(settings).flatMap(({ dependsOn }) => dependsOn)
  return (
    tasks.some((label) => (settings[label]?.name ?? label) === name) ||
    dependencies.some(({ service, condition }) => service === name && condition === 'service_completed_successfully')
  )
}

/** Such a stop is not part of an apply, so a rollback does not undo it. */
function wasStoppedByHand(workload: ApiObject, { own }: ProjectState): boolean {
  const deployed = own.filter((each) => isServiceWorkload(each) && serviceName(each.object) === serviceName(workload))
  const stopped = deployed.filter(({ object }) => isStopped(object))
  return readAppliedManifests(stopped).some((applied) => !isStopped(applied))
}

export function warnOfStoppedServices({ services, state }: ProjectPlan, revision: Revision): string[] {
  return services
    .filter(({ name, workload }) => !isOneShotInRevision(name, revision) && wasStoppedByHand(workload.object, state))
    .map(({ name }) => `service ${name} stays stopped; to start it, run "flotilla compose start ${name}"`)
}

/** A task does not run, so its dependents also wait for what it depends on. */
function listDependencies(name: string, revision: Revision): DesiredService['dependsOn'] {
  const declaredBy = (service: string) =>
    Object.values(revision.settings).find((each) => each.name === service)?.dependsOn
  const dependencies = new Set(declaredBy(name))
  for (const { service } of dependencies)
    if (isOneShotInRevision(service, revision))
      for (const inherited of declaredBy(service) ?? []) dependencies.add(inherited)
  return [...dependencies]
}

/** A revision contains neither claims nor Secrets, so they must still exist. */
export function checkSources({ state, services }: ProjectPlan): string[] {
  const existing = new Set([...state.own, ...state.others].map(({ object }) => objectKey(object)))
  return services.flatMap(({ name, workload }) => {
    const { claims, secrets } = podSources(podTemplate(workload.object).spec)
    const keys = [
      ...claims.map((each) => `${CLAIMS.kind}/${each}`),
      ...secrets.map((each) => `${SECRETS.kind}/${each}`),
    ]
    return keys
      .filter((key) => !existing.has(key))
      .map(
        (key) =>
          `service ${name}: its previous version needs ${key.toLowerCase()}, which was deleted; apply the previous files instead`,
      )
  })
}
