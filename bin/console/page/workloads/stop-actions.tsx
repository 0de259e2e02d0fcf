/** The button that stops a workload, or starts it again. */

import { STOPPED_REPLICAS } from '../../../../crds/keys/workloads.ts'
import { isServiceObject, SERVICE_LABEL } from '../../../../crds/kubernetes/compose-labels.ts'
import { objectPath } from '../../../../lib/client/resources.ts'
import { SERVICE_PATH, type ServiceRequest } from '../../../../lib/domain/server-api/project-commands.ts'
import { type Action, Actions } from '../components/actions.tsx'
import { call, patch } from '../data/api.ts'
import { KINDS, type PageKind } from '../kinds.ts'
import type { Workload } from './workloads.ts'

type Behavior = Pick<Action, 'effect' | 'run'>

const SCALED_KINDS: readonly PageKind[] = [KINDS.deployment, KINDS.statefulSet]

export function StopActions({ type, workload }: { readonly type: PageKind; readonly workload: Workload }) {
  const { name, namespace } = workload.metadata
  const isStopped = isStoppedWorkload(workload)
  const behavior = throughCompose(type, workload, isStopped) ?? throughScaling(type, workload, isStopped)
  if (behavior === undefined) return null
  const permission = { verb: 'patch', group: type.group, resource: type.plural, name, namespace }
  const title = isStopped ? 'Start' : 'Stop'
  return <Actions actions={[{ title, targetName: name, permission, isDangerous: !isStopped, ...behavior }]} />
}

function isStoppedWorkload({ kind, spec, status }: Workload): boolean {
  return kind === KINDS.job.kind
    ? spec.suspend === true || (status !== undefined && !status.active)
    : spec.replicas === 0
}

function throughCompose(type: PageKind, workload: Workload, isStopped: boolean): Behavior | undefined {
  const { namespace = '', labels } = workload.metadata
  const service = labels?.[SERVICE_LABEL]
  if (service === undefined || !isServiceObject(workload) || ![...SCALED_KINDS, KINDS.job].includes(type))
    return undefined
  const body: ServiceRequest = { namespace, service, action: isStopped ? 'start' : 'stop' }
  const outcome = isStopped ? 'It also starts the services that this one depends on.' : 'Volumes keep their data.'
  // The command can outlast the default timeout, and the console's server has its own.
  const run = () => call('POST', SERVICE_PATH, { body, signal: new AbortController().signal })
  return { effect: `This runs "flotilla compose ${body.action} ${service}". ${outcome}`, run }
}

/** Undefined for a StatefulSet that would lose its claims. */
function throughScaling(type: PageKind, { metadata, spec }: Workload, isStopped: boolean): Behavior | undefined {
  const losesClaims = !isStopped && spec.persistentVolumeClaimRetentionPolicy?.whenScaled === 'Delete'
  if (!SCALED_KINDS.includes(type) || losesClaims) return undefined
  const replicas = isStopped ? Number(metadata.annotations?.[STOPPED_REPLICAS]) || 1 : 0
  const annotations = { [STOPPED_REPLICAS]: isStopped ? null : String(spec.replicas ?? 1) }
  const path = objectPath(type, metadata.name, metadata.namespace)
  return {
    effect: isStopped ? `It is scaled to ${replicas}.` : 'It is scaled to 0. Only persistent volumes keep their data.',
    run: () => patch(path, { metadata: { annotations }, spec: { replicas } }),
  }
}
