/** `flotilla compose pull`: resolves tags again and downloads their images. The next apply deploys them. */

import { isGeneratedBuild, normalizeReference, splitReference } from '../../../crds/image/reference.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { NAMESPACES } from '../../../lib/client/resources.ts'
import { namespaceName, projectLabels } from '../../../lib/domain/compose/names.ts'
import { requireFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { createObject } from '../../../lib/domain/operations/client/objects.ts'
import { collectProblems, ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import { withProjectLock } from '../../../lib/domain/operations/compose/lock.ts'
import { writePins } from '../../../lib/domain/operations/compose/records.ts'
import { readProjectState } from '../../../lib/domain/operations/compose/state.ts'
import type { Session } from '../../cli/client/session.ts'
import { findForeignOwner, findNamesake } from '../deploy/ownership.ts'
import type { Reporter } from '../report.ts'
import type { ComposeProject, ComposeService } from '../schema.ts'
import { findDeployedImage, listServiceMachines } from './deployed-service.ts'
import { listCandidates } from './machine-pulls.ts'
import { type Pin, planPins, readPins } from './pin-record.ts'
import { choosePins, omitLoadedImages, type PinContext } from './pins.ts'
import { listProjectImages, type ProjectImage } from './project-images.ts'
import { pullWithProgress } from './pull-ahead.ts'

export interface PullOptions {
  readonly services: ReadonlySet<string>
  /** `missing` keeps the digests that the project has. */
  readonly policy?: 'always' | 'missing' | undefined
  readonly ignoreBuildable?: boolean | undefined
  readonly ignorePullFailures?: boolean | undefined
}

/** Records nothing if it fails. */
export async function pullProject(
  unlocked: Session,
  project: ComposeProject,
  options: PullOptions,
  report: Reporter,
): Promise<void> {
  await requireFeature(unlocked, 'ImagePulls')
  const namespace = namespaceName(project.name)
  await withProjectLock(unlocked, project.name, async (session) => {
    const named = listProjectImages(project).filter(({ services }) =>
      services.some((each) => options.services.has(each)),
    )
    const [state, recorded, pullable] = await Promise.all([
      readProjectState(session, project.name),
      readPins(session, namespace),
      omitLoadedImages(session, namespace, named),
    ])
    const owner = findForeignOwner(state) ?? findNamesake(project, state, session.api.namespace)
    if (owner !== undefined) throw new ProjectError(owner)

    const context = { session, state, recorded, report, selected: selectPolicies(project, options) }
    const images = pullable.filter(({ services }) => services.some((service) => context.selected.has(service)))
    for (const { name } of named.filter((image) => !images.includes(image)))
      report.note(`skipped ${name}, which is built, loaded or never pulled`)
    const pins = (await collectProblems(images.map((image) => pullOrWarn(context, image, options)))).flat()
    if (pins.length > 0 && state.isNamespaceMissing) await createNamespace(session, project.name)
    await writePins(session, namespace, planPins(recorded, pins))
    for (const { service, image, digest } of pins.filter((pin) => Object.hasOwn(project.services, pin.service))) {
      const isDeployed = findDeployedImage(state, service)?.endsWith(digest)
      const outcome = isDeployed ? 'is up to date' : 'was pulled; "flotilla compose up" deploys it'
      report.note(`service ${service}: ${image} ${outcome}`)
    }
  })
}

/** As in Compose, a service that explicitly has the policy `missing` keeps its image, unless the tag is `latest`. */
function selectPolicies(project: ComposeProject, options: PullOptions): PinContext['selected'] {
  const selected = new Map<string, ComposeService>()
  for (const [service, settings] of Object.entries(project.services)) {
    const policy = options.policy ?? settings.pull_policy ?? 'always'
    const isSkipped = ['never', 'build'].includes(policy) || (options.ignoreBuildable && settings.build !== undefined)
    if (isSkipped || !options.services.has(service)) continue
    const { tag } = splitReference(normalizeReference(settings.image ?? ''))
    const keepsImage = ['missing', 'if_not_present'].includes(policy) && tag !== 'latest'
    selected.set(service, { ...settings, pull_policy: keepsImage ? 'missing' : 'always' })
  }
  return selected
}

/** An image that is built on the user's Docker need not be in a registry. */
async function pullOrWarn(context: PinContext, image: ProjectImage, options: PullOptions): Promise<Pin[]> {
  try {
    return await pullImage(context, image)
  } catch (error) {
    const deployed = findDeployedImage(context.state, image.service) ?? ''
    const isOptional = options.ignorePullFailures || image.settings.build !== undefined || isGeneratedBuild(deployed)
    if (!isOptional || !(error instanceof ProjectError)) throw error
    context.report.warn(error.message)
    return []
  }
}

async function pullImage(context: PinContext, image: ProjectImage): Promise<Pin[]> {
  const { name, service, services } = image
  const pins = await choosePins(context, image)
  const current = [...new Set(services.flatMap((each) => listServiceMachines(context.state, each)))]
  const results = await pullWithProgress(context, {
    service,
    request: { image: pins[0] ? `${name}@${pins[0].digest}` : name, policy: 'IfNotPresent' },
    machines: await listCandidates(context, current),
    count: Math.max(1, current.length),
  })
  if (results.length === 0)
    throw new ProjectError(`service ${service}: no machine is available to pull ${name}; try again later`)
  return pins
}

async function createNamespace({ api, signal }: Session, projectName: string): Promise<void> {
  const metadata = { name: namespaceName(projectName), labels: projectLabels(projectName) }
  await createObject(api, NAMESPACES, { metadata }, { signal }).catch(ignoreApiError(409))
}
