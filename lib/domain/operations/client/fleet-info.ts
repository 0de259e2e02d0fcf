/** Reads the server's features and the public facts about the fleet, once per session. */
import { ignoreApiError, isApiError } from '../../../client/api-error.ts'
import { CLIENT_CONFIG_PATH, type ClientConfig } from '../../../client/client-config.ts'
import { INGRESS_CLASSES, MACHINES, type ObjectOfType, type ResourceType } from '../../../client/resources.ts'
import type { IngressClass } from '../../ingress/class.ts'
import { FLEET_INFO_PATH, type FleetInfo, type MachineInfo, type ServerFeature } from '../../server-api/fleet-info.ts'
import { callRoute, listObjects, type Route } from './objects.ts'
import type { ApiSession, UserApi } from './session.ts'

type Reader = Pick<ApiSession, 'api' | 'signal'>
/** A server of version 0.4.0 publishes no facts. */
type PublishedInfo = Pick<FleetInfo, 'features'> & Partial<FleetInfo>

const FLEET_INFO: Route<FleetInfo> = { method: 'GET', path: FLEET_INFO_PATH }
const CLIENT_CONFIG: Route<ClientConfig> = { method: 'GET', path: CLIENT_CONFIG_PATH }
const VERSION_0_4_0: PublishedInfo = { features: [] }
const cache = new WeakMap<UserApi, PublishedInfo>()

/** Loads schemas, which only an older server makes necessary. */
const loadPublicFacts = () => import('../../server-api/public-facts.ts')

export async function readFleetInfo({ api, signal }: Reader): Promise<PublishedInfo> {
  const cached = cache.get(api)
  if (cached !== undefined) return cached
  // Only a server without the route returns 403, to users who may not get arbitrary paths.
  const published = await callRoute(api, FLEET_INFO, { signal }).catch(ignoreApiError(403, 404))
  const info = published ?? VERSION_0_4_0
  cache.set(api, info)
  return info
}

export async function hasFeature(session: Reader, name: ServerFeature): Promise<boolean> {
  return (await readFleetInfo(session)).features.includes(name)
}

export async function requireFeature(session: Reader, name: ServerFeature): Promise<void> {
  if (!(await hasFeature(session, name)))
    throw new Error(`the server is too old for this command (it lacks the feature ${name}); run "flotilla upgrade"`)
}

/** For a request that a server older than 0.4.0 would accept, but not carry out. */
export async function requireSupportedServer({ api, signal }: Reader): Promise<void> {
  if ((await readFleetInfo({ api, signal })) !== VERSION_0_4_0) return
  // Neither 0.4.0 nor its predecessors publish fleet info, but since 0.4.0, every user may get this path.
  const config = await callRoute(api, CLIENT_CONFIG, { signal }).catch(ignoreApiError(403, 404))
  if (config === undefined)
    throw new Error('the server is too old for this command (it is older than 0.4.0); run "flotilla upgrade"')
}

/** Returns a `catch` handler for a request that a server older than 0.4.0 may not know. It rethrows other errors. */
export function explainOldServer(session: Reader): (error: unknown) => Promise<never> {
  return async (error) => {
    if (isApiError(error, 400, 403, 404, 405)) await requireSupportedServer(session)
    throw error
  }
}

export async function readMachineInfo(session: Reader): Promise<readonly MachineInfo[]> {
  const { machines } = await readFleetInfo(session)
  if (machines !== undefined) return machines
  const { toMachineInfo } = await loadPublicFacts()
  return (await listUnpublished(session, MACHINES)).map(toMachineInfo)
}

export async function readIngressClasses(session: Reader): Promise<readonly IngressClass[]> {
  const { ingressClasses } = await readFleetInfo(session)
  if (ingressClasses !== undefined) return ingressClasses
  const { toPublicClass } = await loadPublicFacts()
  return (await listUnpublished(session, INGRESS_CLASSES)).map(toPublicClass)
}

async function listUnpublished<R extends ResourceType>(
  { api, signal }: Reader,
  type: R,
): Promise<readonly ObjectOfType<R>[]> {
  try {
    return (await listObjects(api, type, { signal })).items
  } catch (cause) {
    if (!isApiError(cause, 403)) throw cause
    const problem = `you may not list ${type.plural}, and the server is too old to publish them`
    throw new Error(`${problem}; ask an administrator to run "flotilla upgrade"`, { cause })
  }
}
