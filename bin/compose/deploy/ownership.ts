/** Decides whether a namespace is the project's to change. */
import { existsSync } from 'node:fs'
import { basename } from 'node:path'
import { MACHINE_LEASES } from '../../../crds/group.ts'
import { PROJECT_LABEL } from '../../../crds/keys/compose.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { recordsAt } from '../../../crds/kind/record.ts'
import { namespaceName, SERVICE_LABEL, serviceLabels, toObjectName } from '../../../lib/domain/compose/names.ts'
import {
  isServiceWorkload,
  type ProjectState,
  podTemplate,
  serviceName,
} from '../../../lib/domain/operations/compose/state.ts'
import type { Listed } from '../../../lib/domain/operations/rollout/references.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import type { ComposeProject } from '../schema.ts'
import { listRecordedDirectories } from './directory-record.ts'

const OTHER_NAME = 'choose another name for this project with -n'
/** A namespace that has only other kinds, such as imported claims, a pull secret or a quota, was prepared for use. */
const OCCUPYING_KINDS = new Set(['Deployment', 'StatefulSet', 'DaemonSet', 'Job', 'CronJob', 'Pod', 'Service'])
const MAX_NAMED = 3

/** Returns why the project cannot use the namespace, regardless of where its files are. Pure. */
export function findForeignOwner({ namespace, namespaceObject, label, own, others }: ProjectState): string | undefined {
  if (namespace === 'default' || namespace === MACHINE_LEASES || namespace.startsWith('kube-'))
    return `the namespace ${namespace} belongs to the fleet; ${OTHER_NAME}`
  const owner = namespaceObject?.metadata.labels?.[PROJECT_LABEL]
  if (owner !== undefined && owner !== label)
    return `the namespace ${namespace} belongs to the Compose project ${owner}; ${OTHER_NAME}`
  if (owner === label || own.length > 0) return undefined
  const occupants = others.filter(({ object }) => OCCUPYING_KINDS.has(object.kind) && !object.metadata.ownerReferences)
  if (occupants.length === 0) return undefined
  const names = occupants.map(({ type, name }) => `${type.singular}/${name}`)
  return `the namespace ${namespace} belongs to something else: it has ${abbreviateList(names, MAX_NAMED)}; ${OTHER_NAME}`
}

/**
 * Returns why the namespace seems to hold another project of the same name. A project is applied from many checkouts,
 * so a different directory alone is not enough. `chosenNamespace` is that of `-n` or of the kubeconfig's context.
 */
export function findNamesake(
  project: ComposeProject,
  state: ProjectState,
  chosenNamespace: string,
): string | undefined {
  const recorded = listRecordedDirectories(state)
  const [directory] = recorded
  if (directory === undefined || recorded.includes(project.directory)) return undefined
  const deployed = state.own.filter(isServiceWorkload)
  const common = deployed.filter(({ object }) => findService(project, object) !== undefined)
  const subject = `the namespace ${state.namespace} belongs to the project in ${directory}`
  if (deployed.length > 0 && common.length === 0)
    return `${subject}, which has none of these services; ${OTHER_NAME}, or delete that project first`

  const isNamedByDirectory = toObjectName(basename(project.directory)) === toObjectName(project.name)
  const isConfirmed = namespaceName(chosenNamespace) === state.namespace
  if (isConfirmed || !isNamedByDirectory) return undefined
  const alike = common.filter((workload) => hasSameRepository(project, workload))
  const isDissimilar = deployed.length > 0 && alike.length <= deployed.length / 2
  if (!isDissimilar && !existsSync(directory)) return undefined
  return `${subject}; ${OTHER_NAME}, or confirm with "-n ${project.name}" that it is the same project`
}

/** The value of the label that marks the objects of a service. */
export function toServiceLabel(project: Pick<ComposeProject, 'name'>, name: string): string {
  return serviceLabels(project.name, name)[SERVICE_LABEL] ?? name
}

function findService(project: ComposeProject, workload: ApiObject): ComposeProject['services'][string] | undefined {
  const entries = Object.entries(project.services)
  return entries.find(([name]) => toServiceLabel(project, name) === serviceName(workload))?.[1]
}

/** A built image is renamed when it is loaded, so it cannot be compared. */
export function hasSameRepository(project: ComposeProject, { object }: Listed): boolean {
  const { build, image = '' } = findService(project, object) ?? {}
  const [container] = recordsAt(podTemplate(object).spec, 'containers')
  return build !== undefined || repositoryName(image) === repositoryName(String(container?.image))
}

export function repositoryName(image: string): string | undefined {
  return basename(image).split(/[:@]/)[0]
}
