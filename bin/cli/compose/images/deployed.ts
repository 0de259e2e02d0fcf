/** Reads which images a project's workloads have now. */
import { MANAGED_BY, MANAGED_BY_LABEL } from '../../../../crds/kubernetes/compose-labels.ts'
import type { Deployment } from '../../../../crds/kubernetes/index.ts'
import { DEPLOYMENTS, JOBS, STATEFUL_SETS } from '../../../../lib/client/resources.ts'
import { listObjects } from '../../client/objects.ts'
import type { Session } from '../../client/session.ts'
import { namespaceName } from '../mapping/names.ts'

type Workload = { readonly spec: Pick<Deployment['spec'], 'template'> }

export async function listDeployedImages({ api, signal }: Session, projectName: string): Promise<string[]> {
  const selection = {
    namespace: namespaceName(projectName),
    labelSelector: `${MANAGED_BY_LABEL}=${MANAGED_BY}`,
    signal,
  }
  const lists = await Promise.all([DEPLOYMENTS, STATEFUL_SETS, JOBS].map((type) => listObjects(api, type, selection)))
  const workloads = lists.flatMap(({ items }) => items) as unknown as Workload[]
  return workloads.flatMap(({ spec }) => spec.template.spec?.containers ?? []).flatMap(({ image }) => image ?? [])
}
