/** Recognizes a checkout of a deployed project in a directory of another name, which would start it again, empty. */

import { readFile } from 'node:fs/promises'
import { basename } from 'node:path'
import { ignoreApiError } from '../../../../lib/client/api-error.ts'
import { CONFIG_MAPS, STATEFUL_SETS } from '../../../../lib/client/resources.ts'
import { fieldEquals } from '../../../../lib/http/query.ts'
import { listObjects } from '../../client/objects.ts'
import type { Client } from '../../workloads/members.ts'
import { hasSameRepository, toServiceLabel } from '../deploy/ownership.ts'
import { isServiceWorkload, MOUNT_RECORD, type ProjectState, readProjectState } from '../deploy/state.ts'
import { describeClaims } from '../fleet-facts.ts'
import { namespaceName, PROJECT_LABEL, SERVICE_LABEL, toObjectName } from '../mapping/names.ts'
import type { ComposeProject } from '../schema.ts'
import { isPersistent, isSameLocation, type ProjectAttachments, resolveTarget } from './attachments.ts'
import { holdsData } from './detachments.ts'
import { readDeployedAttachments } from './record.ts'

/** Returns the refusal for a project that is not deployed yet, if it has a twin. */
export async function findTwin(
  client: Client,
  project: ComposeProject,
  planned: ProjectAttachments,
): Promise<string | undefined> {
  const isConfirmed = namespaceName(client.api.namespace) === namespaceName(project.name)
  const storesData = [...planned.values()].flat().some(isPersistent)
  if (isConfirmed || !storesData || !(await isNamedByDirectory(project))) return undefined
  // A user who may not read other namespaces had this one created for the project.
  const states = await readCandidates(client, planned).catch(ignoreApiError(403))
  const twin = states?.find((state) => hasSameServices(state, project) && hasSameData(state, planned))
  if (twin === undefined) return undefined
  const problem = `the project ${twin.label} has these services and their data, but this directory's name would create the new project ${project.name}`
  return `${problem}; to update ${twin.label}, add "name: ${twin.label}" to the file or pass "-n ${twin.label}". For a separate project, pass "-n ${project.name}" once`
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
  const lists = await Promise.all([
    listObjects(api, STATEFUL_SETS, { labelSelector, signal }),
    listObjects(api, CONFIG_MAPS, { fieldSelector: fieldEquals('metadata.name', MOUNT_RECORD), signal }),
  ])
  const names = lists.flatMap(({ items }) => items).flatMap(({ metadata }) => metadata.labels?.[PROJECT_LABEL] ?? [])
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
