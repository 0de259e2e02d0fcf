/** Remembers the mounts of services that were taken down, so that the next apply can be compared with them. */

import * as z from 'zod'
import { PROJECT_LABEL } from '../../../crds/keys/compose.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { recordAt } from '../../../crds/kind/record.ts'
import { CLAIMS, CONFIG_MAPS } from '../../../lib/client/resources.ts'
import { createObject } from '../../../lib/domain/operations/client/objects.ts'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import { replaceMountRecord } from '../../../lib/domain/operations/compose/records.ts'
import {
  isServiceWorkload,
  MOUNT_RECORD,
  type ProjectState,
  serviceName,
} from '../../../lib/domain/operations/compose/state.ts'
import type { Client } from '../../../lib/domain/operations/workloads/members.ts'
import type { Deletion } from '../deploy/deletion.ts'
import { annotateInputs, readInputs } from '../deploy/input-record.ts'
import type { ProjectPlan } from '../deploy/plan.ts'
import { annotateSetVariables } from '../variables/record.ts'
import { Attachment, isPersistent, listAttachments, type ProjectAttachments } from './attachments.ts'

/** The mounts with which each service last ran. A workload overrides the record. */
export function readDeployedAttachments(state: ProjectState): ProjectAttachments {
  const workloads = state.own.filter(isServiceWorkload).map(({ object }) => object)
  return new Map([...parseRecord(state), ...groupAttachments(workloads)])
}

export function groupAttachments(workloads: readonly ApiObject[]): ProjectAttachments {
  return new Map(workloads.map((workload) => [serviceName(workload) ?? '', listAttachments(workload)]))
}

/**
 * Call it before the workloads are deleted. The record keeps a namespace from being deleted, which uploads alone do not
 * justify.
 */
export async function recordMounts(client: Client, state: ProjectState, keepsNamespace: boolean): Promise<void> {
  const deployed = readDeployedAttachments(state)
  const attachments = [...deployed.values()].flat()
  const hasData = attachments.some(isPersistent) || state.own.some(({ type }) => type === CLAIMS)
  if (hasData || (keepsNamespace && attachments.length > 0)) await writeRecord(client, state, deployed)
}

/** Keeps the mounts of the services of other files, unless their data is gone too. */
export function forgetMounts(client: Client, state: ProjectState, { covers, deleted }: Deletion): Promise<void> {
  const keptClaims = state.own.filter((each) => each.type === CLAIMS && !deleted.includes(each)).map(({ name }) => name)
  const hasData = (mount: Attachment): boolean =>
    mount.type === 'claim' ? keptClaims.includes(mount.store) : isPersistent(mount)
  const kept = [...parseRecord(state)].filter(([service, mounts]) => !covers(service) && mounts.some(hasData))
  return writeRecord(client, state, new Map(kept))
}

/** After an apply, the workloads show the mounts of its services. Undefined if the record stays as it is. Pure. */
export function withoutAppliedMounts({ state, services }: ProjectPlan): ApiObject | undefined {
  const applied = new Set(services.map(({ workload }) => serviceName(workload.object)))
  const recorded = parseRecord(state)
  const remaining = new Map([...recorded].filter(([service]) => !applied.has(service)))
  return remaining.size < recorded.size ? toRecord(state, remaining) : undefined
}

function parseRecord({ mountRecord, namespace }: ProjectState): ProjectAttachments {
  const entries = Object.entries(recordAt(mountRecord, 'data') ?? {})
  try {
    return new Map(entries.map(([service, text]) => [service, z.array(Attachment).parse(JSON.parse(String(text)))]))
  } catch (cause) {
    const command = `flotilla delete configmap/${MOUNT_RECORD} -n ${namespace}`
    throw new ProjectError(`the record of the project's mounts is damaged; run: ${command}`, { cause })
  }
}

async function writeRecord(client: Client, state: ProjectState, services: ProjectAttachments): Promise<void> {
  const record = toRecord(state, services)
  if (state.mountRecord) await replaceMountRecord(client, record)
  else if (services.size > 0) await createObject(client.api, CONFIG_MAPS, record, { signal: client.signal })
}

function toRecord(state: ProjectState, services: ProjectAttachments): ApiObject {
  const { namespace, label } = state
  const annotations = { ...annotateSetVariables(state, [...services.keys()]), ...annotateInputs(readInputs(state)) }
  const metadata = { name: MOUNT_RECORD, namespace, labels: { [PROJECT_LABEL]: label }, annotations }
  const data = Object.fromEntries([...services].map(([service, mounts]) => [service, JSON.stringify(mounts)]))
  return { apiVersion: 'v1', kind: CONFIG_MAPS.kind, metadata, data }
}
