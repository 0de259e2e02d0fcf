/** Checks a plan against the state of its namespace. Each problem is a message with a remedy. Pure. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { isFinished } from '../../../crds/machine/volume-transfer.ts'
import { CLAIMS, TRANSFERS } from '../../../lib/client/resources.ts'
import { formatReference } from '../../../lib/domain/operations/client/reference.ts'
import {
  objectKey,
  objectsOf,
  type ProjectState,
  podTemplate,
  serviceName,
} from '../../../lib/domain/operations/compose/state.ts'
import { podSources } from '../../../lib/domain/workloads/pod-sources.ts'
import { listWritableClaims } from '../../../lib/domain/workloads/writable-claims.ts'
import { describeDeletion } from '../data/deleted-claims.ts'
import type { ProjectPlan, ServicePlan } from './plan.ts'
import { checkPorts } from './ports.ts'

export function checkPlan(plan: ProjectPlan): string[] {
  const volumes = plan.services.flatMap((service) => [...checkClaims(service, plan), ...checkWriters(service, plan)])
  return [...checkNamespace(plan), ...checkNames(plan), ...volumes, ...checkPorts(plan)]
}

function checkNamespace({ state }: ProjectPlan): string[] {
  const isTerminating = Boolean(state.namespaceObject?.metadata.deletionTimestamp)
  return isTerminating ? [`the namespace ${state.namespace} is being deleted; apply again when it is gone`] : []
}

/** A claim is adopted, because an import or a restore creates it before the first apply. */
function checkNames({ state, manifests }: ProjectPlan): string[] {
  const sources = new Map(manifests.map(({ object, source }) => [objectKey(object), source]))
  return state.others
    .filter(({ type, object }) => type !== CLAIMS && sources.has(objectKey(object)))
    .map((other) => {
      const problem = `${formatReference(other)} exists and is not part of this project`
      return `${sources.get(objectKey(other.object))}: ${problem}; delete it, or rename the service`
    })
}

function checkClaims({ workload: { object } }: ServicePlan, { state }: ProjectPlan): string[] {
  const transfers = describeTransfers(object, state)
  if (transfers.length > 0) return transfers
  const existing = new Set(objectsOf(state, CLAIMS).map(({ metadata }) => metadata.name))
  const mounted = podSources(podTemplate(object).spec).claims.filter((name) => existing.has(name))
  return mounted.flatMap((name) => describeDeletion(object, name, state) ?? [])
}

export function describeTransfers(workload: ApiObject, state: ProjectState): string[] {
  const transfers = objectsOf(state, TRANSFERS)
  return podSources(podTemplate(workload).spec).claims.flatMap((claimName) => {
    const transfer = transfers.find((each) => each.spec.claimName === claimName && !isFinished(each))
    if (transfer === undefined) return []
    const subject = `service ${serviceName(workload)}: the volume pvc/${claimName}`
    return `${subject} is receiving data from volumetransfer/${transfer.metadata.name}; retry when it is done`
  })
}

/** A renamed service would otherwise write to its volume together with its former self. */
function checkWriters({ name, workload }: ServicePlan, { state, orphans }: ProjectPlan): string[] {
  const deployed = state.own.filter((each) => each.name === workload.object.metadata.name)
  const mounted = deployed.flatMap(({ object }) => listWritableClaims(object))
  const added = listWritableClaims(workload.object).filter((claim) => !mounted.includes(claim))
  return orphans.flatMap(({ object }) => {
    const claim = listWritableClaims(object).find((each) => added.includes(each))
    if (claim === undefined) return []
    return `service ${name}: ${serviceName(object)} has left the file, but still writes to the volume pvc/${claim}; use --remove-orphans`
  })
}
