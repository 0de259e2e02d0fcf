/** Selects the objects that `delete -f` and `compose down` remove. Pure. */
import { ONE_OFF_LABEL } from '../../../../crds/kubernetes/compose-labels.ts'
import { podSources } from '../../../../crds/kubernetes/pod/sources.ts'
import { CLAIMS, JOBS, SECRETS } from '../../../../lib/client/resources.ts'
import type { Listed } from '../../objects/atomic/references.ts'
import type { ProjectOutline } from '../schema.ts'
import { toServiceLabel } from './ownership.ts'
import { requireServices } from './selection.ts'
import { isServiceWorkload, type ProjectState, podTemplate, serviceName } from './state.ts'

/** Without `services`, the whole project. Only `claims` can be deleted, and only if no remaining service uses them. */
export function planDeletion(
  project: ProjectOutline,
  { own, others }: ProjectState,
  services: readonly string[],
  claims: ReadonlySet<string>,
): Listed[] {
  const deployed = new Set(own.map(({ object }) => serviceName(object)))
  const undeployed = services.filter((name) => !deployed.has(toServiceLabel(project, name)))
  requireServices(project, undeployed)
  const labels = services.map((name) => toServiceLabel(project, name))
  // While the project exists, a rollback may need the Secrets of a removed service.
  const isSelected = ({ type, object }: Listed): boolean =>
    services.length === 0 ||
    (type !== SECRETS && labels.includes(serviceName(object) ?? object.metadata.labels?.[ONE_OFF_LABEL] ?? ''))

  const remaining = own.filter((each) => isServiceWorkload(each) && !isSelected(each))
  const usedClaims = new Set(remaining.flatMap(({ object }) => podSources(podTemplate(object).spec).claims))
  const oneOffs = others.filter(({ type, object }) => type === JOBS && object.metadata.labels?.[ONE_OFF_LABEL])
  return [...oneOffs, ...own].filter((each) =>
    each.type === CLAIMS ? claims.has(each.name) && !usedClaims.has(each.name) : isSelected(each),
  )
}
