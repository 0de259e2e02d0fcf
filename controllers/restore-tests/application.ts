/** Finds the pod whose image and settings a restore test's command uses. */
import type { RestoreTestStatus } from '../../crds/backup/restore-test.ts'
import { Pod } from '../../crds/kubernetes/index.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import {
  type ClaimScope,
  type ClaimUser,
  findClaimUsers,
  WORKLOAD_KINDS,
  type Workload,
} from '../../lib/domain/workloads/claim-groups.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { buildIsolatedPod, findContainer } from './isolated-pod.ts'
import { FILES_ONLY_ADVICE, failed, type Plan } from './plan.ts'

/** Adds the pod to the planned status, or turns it into a failure. */
export async function addIsolatedPod(
  { status, containerName }: Plan,
  namespace: string,
  client: ApiClient,
  signal: AbortSignal,
): Promise<RestoreTestStatus> {
  const { command = [], backups = [] } = status
  const refuse = (reason: string): RestoreTestStatus => ({
    ...status,
    ...failed(`${reason}, or ${FILES_ONLY_ADVICE}`, Date.now()),
  })
  const members = backups.map(({ sourceName }) => sourceName)
  const claimNames = containerName === undefined ? members.slice(0, 1) : members
  const scope = await readScope(namespace, client, signal)
  const users = claimNames.flatMap((name) => findClaimUsers(name, scope))
  let user = users.find((candidate) => findContainer(candidate, claimNames, containerName))
  try {
    if (user?.workload) user = await admitTemplate(user, client, signal)
  } catch (error) {
    if (![400, 403, 422, 500].some((code) => isApiError(error, code))) throw error
    return refuse(`the workload cannot create its pod (${errorMessage(error)}); fix that`)
  }
  const container = user && findContainer(user, claimNames, containerName)
  if (user && container) return { ...status, pod: buildIsolatedPod(user, container, command, backups) }
  if (containerName && users.length > 0)
    return refuse(`no container "${containerName}" mounts the claim; name one that does`)
  return refuse('the command needs an image, but no pod or workload mounts the claim; create the workload')
}

async function readScope(namespace: string, client: ApiClient, signal: AbortSignal): Promise<ClaimScope> {
  const pods = await client.list(Pod, { namespace, signal })
  const lists = await Promise.all(WORKLOAD_KINDS.map((kind) => client.list(kind, { namespace, signal })))
  return { namespace, pods: pods.items, workloads: lists.flatMap<Workload>(({ items }) => items) }
}

/** Unlike a pod, a template has not passed admission, such as Pod Security, and lacks the defaults that it adds. */
async function admitTemplate(
  { metadata, spec }: ClaimUser,
  client: ApiClient,
  signal: AbortSignal,
): Promise<ClaimUser> {
  const { name, ...unnamed } = metadata
  const draft = { metadata: { ...unnamed, generateName: `${name}-` }, spec }
  const pod = await client.create(Pod, draft, { isDryRun: true, signal })
  return { metadata: { ...pod.metadata, name }, spec: pod.spec }
}
