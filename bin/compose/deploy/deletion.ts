/** Selects the objects that `delete -f` and `compose down` remove. Pure. */
import { ONE_OFF_LABEL } from '../../../crds/keys/compose.ts'
import { CLAIMS, JOBS, SECRETS } from '../../../lib/client/resources.ts'
import {
  isServiceWorkload,
  ownerService,
  type ProjectState,
  podTemplate,
  serviceName,
} from '../../../lib/domain/operations/compose/state.ts'
import type { Listed } from '../../../lib/domain/operations/rollout/references.ts'
import { podSources } from '../../../lib/domain/workloads/pod-sources.ts'
import type { ProjectOutline } from '../schema.ts'
import { toServiceLabel } from './ownership.ts'
import { requireServices } from './selection.ts'

export interface DeletionRequest {
  /** The services on the command line. Empty means the active ones. */
  readonly services: readonly string[]
  /** The label values of all services in the files. Undefined if the command names the project instead of files. */
  readonly declared: ReadonlySet<string> | undefined
  readonly removeOrphans: boolean
  /** Only these claims can be deleted, and only if no remaining workload uses them. */
  readonly claims: ReadonlySet<string>
}

export interface Deletion {
  readonly deleted: readonly Listed[]
  /** The workloads that stay. */
  readonly remaining: readonly Listed[]
  /** Whether the project's shared objects stay too. */
  readonly isPartial: boolean
  /** Whether the request covers the service with this label value, even if it is not deployed. */
  covers(service: string): boolean
}

/** Those of the services, and the Jobs of one-off containers. */
export function listWorkloads(state: ProjectState): Listed[] {
  return [...listOneOffs(state), ...state.own.filter(isServiceWorkload)]
}

export function planDeletion(project: ProjectOutline, state: ProjectState, request: DeletionRequest): Deletion {
  const { services, declared, removeOrphans, claims } = request
  const deployed = new Set(state.own.map(({ object }) => serviceName(object)))
  const undeployed = services.filter((name) => !deployed.has(toServiceLabel(project, name)))
  requireServices(project, undeployed)
  const hasNames = services.length > 0
  const named = (hasNames ? services : Object.keys(project.services)).map((name) => toServiceLabel(project, name))
  const covers = (service: string): boolean => {
    if (named.includes(service)) return true
    return declared === undefined ? !hasNames : removeOrphans && !declared.has(service)
  }
  // `run` needs no --profile for its service, so neither does the removal of its containers.
  const oneOffs = listOneOffs(state)
  const isOwnOneOff = (each: Listed): boolean =>
    !hasNames && oneOffs.includes(each) && declared?.has(ownerService(each.object)) === true
  const remaining = listWorkloads(state).filter((each) => !covers(ownerService(each.object)) && !isOwnOneOff(each))
  const isPartial = hasNames || remaining.length > 0
  const usedClaims = new Set(remaining.flatMap(({ object }) => podSources(podTemplate(object).spec).claims))

  const isDeleted = (each: Listed): boolean => {
    if (each.type === CLAIMS) return claims.has(each.name) && !usedClaims.has(each.name)
    if (!isPartial || isOwnOneOff(each)) return true
    const service = ownerService(each.object)
    // While the project exists, a rollback may need the Secrets of a removed service.
    return each.type !== SECRETS && service !== '' && covers(service)
  }
  return { deleted: [...oneOffs, ...state.own].filter(isDeleted), remaining, isPartial, covers }
}

/** Says why each service stays that the user may have expected to go. */
export function describeRemaining({ remaining }: Deletion, { services, declared, claims }: DeletionRequest): string[] {
  const notes = remaining.flatMap(({ object }) => {
    const service = ownerService(object)
    const used = podSources(podTemplate(object).spec).claims.filter((name) => claims.has(name))
    const volumeNotes = used.map((name) => `kept the volume ${name}, which service ${service} uses`)
    if (services.length > 0) return volumeNotes
    const reason = declared?.has(service)
      ? 'whose profile is not active; --profile "*" deletes it too'
      : 'which is not in these files; --remove-orphans deletes it too'
    return [`kept the service ${service}, ${reason}`, ...volumeNotes]
  })
  return [...new Set(notes)]
}

function listOneOffs({ others }: ProjectState): Listed[] {
  return others.filter(({ type, object }) => type === JOBS && object.metadata.labels?.[ONE_OFF_LABEL])
}
