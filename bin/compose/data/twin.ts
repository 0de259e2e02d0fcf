/** Recognizes a checkout of a deployed project in a directory of another name, which would start it again, empty. */

import { readFile } from 'node:fs/promises'
import { basename } from 'node:path'
import { PROJECT_LABEL } from '../../../crds/keys/compose.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { CONFIG_MAPS, STATEFUL_SETS } from '../../../lib/client/resources.ts'
import { namespaceName, SERVICE_LABEL, toObjectName } from '../../../lib/domain/compose/names.ts'
import { listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import {
  isServiceWorkload,
  MOUNT_RECORD,
  type ProjectState,
  readProjectState,
} from '../../../lib/domain/operations/compose/state.ts'
import type { Client } from '../../../lib/domain/operations/workloads/members.ts'
import { fieldEquals } from '../../../lib/http/query.ts'
import { hasSameRepository, toServiceLabel } from '../deploy/ownership.ts'
import type { ProjectPlan } from '../deploy/plan.ts'
import { describeClaims } from '../fleet-facts.ts'
import type { ComposeProject } from '../schema.ts'
import { isPersistent, isSameLocation, type ProjectAttachments, resolveTarget } from './attachments.ts'
import { holdsData } from './detachments.ts'
import { groupAttachments, readDeployedAttachments } from './record.ts'

/** Only a warning, because two directories are also the usual way to run staging beside production. */
export async function warnOfTwin(client: Client, project: ComposeProject, plan: ProjectPlan): Promise<string[]> {
  const { state, services } = plan
  const planned = groupAttachments(services.map(({ workload }) => workload.object))
  const isFirstApply = readDeployedAttachments(state).size === 0 && describeClaims(state).size === 0
  const isConfirmed = namespaceName(client.api.namespace) === state.namespace
  const storesData = [...planned.values()].flat().some(isPersistent)
  if (!isFirstApply || isConfirmed || !storesData || !(await isNamedByDirectory(project))) return []
  // A user who may not read other namespaces had this one created for the project.
  const candidates = await readCandidates(client, planned).catch(ignoreApiError(403))
  const twin = candidates?.find((candidate) => isTwin(candidate, project, planned))
  if (twin === undefined) return []
  const outcome = `${project.name} is a new project, named after its directory, and does not get the volumes of ${twin.label}, which has the same services`
  return [`${outcome}; if you meant to update that one, take this one down, and add "name: ${twin.label}" to the file`]
}

function isTwin(candidate: ProjectState, project: ComposeProject, planned: ProjectAttachments): boolean {
  try {
    return hasSameServices(candidate, project) && hasSameData(candidate, planned)
  } catch (error) {
    // Another project's damaged record must not block this one.
    if (error instanceof ProjectError) return false
    throw error
  }
}

/** Compose's output does not show where the name came from. */
async function isNamedByDirectory({ name, directory, files }: ComposeProject): Promise<boolean> {
  if (toObjectName(basename(directory)) !== toObjectName(name) || process.env.COMPOSE_PROJECT_NAME) return false
  const texts = await Promise.all(files.map((file) => readFile(file, 'utf8')))
  return !texts.some((text) => /^name:/m.test(text))
}

/** The projects in which one of the services writes data, and those that are down. */
async function readCandidates(client: Client, planned: ProjectAttachments): Promise<ProjectState[]> {
  const { api, signal } = client
  const labelSelector = `${PROJECT_LABEL},${SERVICE_LABEL} in (${[...planned.keys()].join(',')})`
  const [writers, records] = await Promise.all([
    listObjects(api, STATEFUL_SETS, { labelSelector, signal }),
    listObjects(api, CONFIG_MAPS, { fieldSelector: fieldEquals('metadata.name', MOUNT_RECORD), signal }),
  ])
  const names = [...writers.items, ...records.items].flatMap(({ metadata }) => metadata.labels?.[PROJECT_LABEL] ?? [])
  return await Promise.all([...new Set(names)].map((name) => readProjectState(client, name)))
}

/** Checkouts differ, so a majority is enough. The images of a project that is down are unknown. */
function hasSameServices(state: ProjectState, project: ComposeProject): boolean {
  const deployed = readDeployedAttachments(state)
  const names = Object.keys(project.services).map((name) => toServiceLabel(project, name))
  const workloads = state.own.filter(isServiceWorkload)
  const alike =
    workloads.length > 0
      ? workloads.filter((each) => hasSameRepository(project, each))
      : names.filter((name) => deployed.has(name))
  return alike.length > Math.max(deployed.size, names.length) / 2
}

function hasSameData(state: ProjectState, planned: ProjectAttachments): boolean {
  const common = [...readDeployedAttachments(state)].filter(([service]) => planned.has(service))
  const claims = describeClaims(state)
  const matches = common.flatMap(([service, mounts]) =>
    mounts
      .filter((each) => holdsData(each, claims))
      // A new project may choose another machine for the same path.
      .map((each) => (each.type === 'host' ? { ...each, store: '' } : each))
      .map((each) => isSameLocation(each, resolveTarget(planned.get(service) ?? [], each.target))),
  )
  return matches.length > 0 && matches.every(Boolean)
}
