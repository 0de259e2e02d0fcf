/** Checks a plan against the fleet without writing anything. Each problem is a message with a remedy. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { recordAt, recordsAt } from '../../../../crds/kind/record.ts'
import { podSources } from '../../../../crds/kubernetes/pod/sources.ts'
import { DOCKER_ANNOTATIONS, hasAgentFeature } from '../../../../crds/machine/agent-features.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { isFinished, type VolumeTransfer } from '../../../../crds/machine/volume-transfer.ts'
import { CLAIMS, MACHINES, TRANSFERS } from '../../../../lib/client/resources.ts'
import { abbreviateList } from '../../../../lib/util/text.ts'
import { listObjects } from '../../client/objects.ts'
import { formatReference } from '../../client/reference.ts'
import { isAllowed } from '../../objects/atomic/transaction.ts'
import { ignoreUnavailable } from '../../workloads/instances.ts'
import type { Client } from '../../workloads/members.ts'
import type { ProjectPlan, ServicePlan } from './plan.ts'
import { checkPorts } from './ports.ts'
import { objectKey, podTemplate, serviceName } from './state.ts'

const MAX_NAMED = 5

export async function checkPlan(client: Client, plan: ProjectPlan): Promise<string[]> {
  const { api, signal } = client
  const listed = await listObjects(api, MACHINES, { signal }).then(({ items }) => items, ignoreUnavailable)
  const machines = listed as Machine[]
  const ports = checkPorts(plan)
  const permissions = await checkDeletions(client, plan)
  const volumes = plan.services.flatMap((service) => [...checkClaims(service, plan), ...checkWriters(service, plan)])
  return [...checkNamespace(plan), ...checkNames(plan), ...volumes, ...ports, ...checkAgents(machines), ...permissions]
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

function checkClaims({ name, workload }: ServicePlan, { state }: ProjectPlan): string[] {
  const existing = [...state.own, ...state.others]
  const transfers = existing.filter(({ type }) => type === TRANSFERS).map(({ object }) => object as VolumeTransfer)
  return podSources(podTemplate(workload.object).spec).claims.flatMap((claimName) => {
    const subject = `service ${name}: the volume pvc/${claimName}`
    const claim = existing.find((each) => each.type === CLAIMS && each.name === claimName)
    const transfer = transfers.find((each) => each.spec.claimName === claimName && !isFinished(each))
    if (transfer)
      return `${subject} is receiving data from volumetransfer/${transfer.metadata.name}; apply when it is done`
    if (claim?.object.metadata.deletionTimestamp)
      return `${subject} is being deleted; apply again when it is gone. To keep its data, first run: flotilla why pvc/${state.namespace}/${claimName}`
    return []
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

function listWritableClaims(workload: ApiObject): string[] {
  const { spec } = podTemplate(workload)
  const mounts = recordsAt(spec, 'containers').flatMap((container) => recordsAt(container, 'volumeMounts'))
  return recordsAt(spec, 'volumes')
    .filter((volume) => mounts.some(({ name, readOnly }) => name === volume.name && !readOnly))
    .flatMap((volume) => (recordAt(volume, 'persistentVolumeClaim')?.claimName as string | undefined) ?? [])
}

/** Any machine may run a pod after a failover, and each resolves the names for its own pods. */
function checkAgents(machines: readonly Machine[]): string[] {
  const outdated = machines
    .filter((machine) => machine.status?.agentVersion !== undefined && !hasAgentFeature(machine, DOCKER_ANNOTATIONS))
    .map(({ metadata }) => metadata.name)
  if (outdated.length === 0) return []
  const names = abbreviateList(outdated, MAX_NAMED)
  return [`the agent of ${names} is too old for Compose's users, volumes and names; run "flotilla upgrade"`]
}

async function checkDeletions(client: Client, { services, obsolete }: ProjectPlan): Promise<string[]> {
  const problems: string[] = []
  for (const target of [...obsolete, ...services.flatMap(({ replaced }) => replaced)])
    if (!(await isAllowed(client, 'delete', target)))
      problems.push(`${formatReference(target)} must be deleted, which you may not do; ask for that permission`)
  return problems
}
