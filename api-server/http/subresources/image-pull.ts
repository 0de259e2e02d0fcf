/** Routes a pull at `namespaces/NAME/images`. The caller chooses the machine and the image, but never the logins. */

import { type Pod, Secret, ServiceAccount } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import {
  IMAGE_PULL_PATH,
  LOGINS_HEADER,
  PULL_PARAMETER,
  PullRequest,
} from '../../../lib/domain/agent-api/image-pulls.ts'
import { LOAD_NAMESPACE } from '../../../lib/domain/agent-api/images.ts'
import { findRegistryLogins } from '../../../lib/domain/images/registry-logins.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { tryParseObject } from '../../../lib/encoding/json.ts'
import { badRequest, unavailable } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import { createRelatedLookup } from '../../registry/related-objects.ts'
import type { Route } from './agent-dialer.ts'

interface PullRoute {
  readonly route: Route
  readonly query: URLSearchParams
}

/** The namespace need not exist yet. Rejects with 400 if the request is invalid. */
export async function routeImagePull(
  registry: Registry,
  namespace: string,
  query: URLSearchParams,
  upgradeHeaders: Route['headers'],
): Promise<PullRoute> {
  const machine = query.get('machine')
  if (!machine) throw badRequest('the parameter "machine" must name the machine that pulls the image')
  const request = PullRequest.safeParse(tryParseObject(query.get(PULL_PARAMETER) ?? '')).data
  if (request === undefined) throw badRequest('a pull needs a valid image name and a pull policy')

  // The pull secret may have been created through another server a moment ago.
  await registry.cacheSync.ensure()
  const target = createRelatedLookup(registry, undefined).find(Machine, machine) as Machine | undefined
  if (target === undefined || !isMachineReady(target)) throw unavailable(`machine "${machine}" is not ready`)
  const isDiskFull = findCondition(target.status?.conditions, 'DiskPressure')?.status === 'True'
  if (isDiskFull && !query.has('dryRun')) throw unavailable(`machine "${machine}" is low on disk space`)
  const logins = findRegistryLogins(request.image, listPullSecrets(registry, namespace))
  const forwarded = new URLSearchParams({ [PULL_PARAMETER]: JSON.stringify(request), [LOAD_NAMESPACE]: namespace })
  if (query.has('dryRun')) forwarded.set('dryRun', 'All')
  const headers = { ...upgradeHeaders, [LOGINS_HEADER]: Buffer.from(JSON.stringify(logins)).toString('base64') }
  return { route: { machine, path: IMAGE_PULL_PATH, method: 'GET', headers }, query: forwarded }
}

/** Those that a pod gets if it names none, after those that `pod` has. */
export function listPullSecrets(registry: Registry, namespace: string, pod?: Readonly<Pod>): Secret[] {
  const related = createRelatedLookup(registry, namespace)
  const account = related.find(ServiceAccount, 'default') as ServiceAccount | undefined
  const references = [...(pod?.spec.imagePullSecrets ?? []), ...(account?.imagePullSecrets ?? [])]
  return references.flatMap(({ name = '' }) => (related.find(Secret, name) as Secret | undefined) ?? [])
}
