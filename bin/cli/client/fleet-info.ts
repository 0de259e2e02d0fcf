/** Reads the server's features and the public facts about the fleet, once per session. */
import type { Machine } from '../../../crds/machine/machine.ts'
import { ignoreApiError, isApiError } from '../../../lib/client/api-error.ts'
import { CLIENT_CONFIG_PATH } from '../../../lib/client/client-config.ts'
import { INGRESS_CLASSES, MACHINES, type ResourceType } from '../../../lib/client/resources.ts'
import type { IngressClass } from '../../../lib/domain/ingress/class.ts'
import {
  FLEET_INFO_PATH,
  type FleetInfo,
  type MachineInfo,
  type ServerFeature,
} from '../../../lib/domain/server-api/fleet-info.ts'
import type { Api } from './api.ts'
import { listObjects } from './objects.ts'
import type { Session } from './session.ts'

type Reader = Pick<Session, 'api' | 'signal'>
/** A server of version 0.4.0 publishes no facts. */
type PublishedInfo = Pick<FleetInfo, 'features'> & Partial<FleetInfo>

const VERSION_0_4_0: PublishedInfo = { features: [] }
const cache = new WeakMap<Api, PublishedInfo>()

/** Loads schemas, which only an older server makes necessary. */
const loadPublicFacts = () => import('../../../lib/domain/server-api/public-facts.ts')

export async function readFleetInfo({ api, signal }: Reader): Promise<PublishedInfo> {
  const cached = cache.get(api)
  if (cached !== undefined) return cached
  // Only a server without the route returns 403, to users who may not get arbitrary paths.
  const response = await api.request('GET', FLEET_INFO_PATH, { signal }).catch(ignoreApiError(403, 404))
  const info = (response?.value as FleetInfo | undefined) ?? VERSION_0_4_0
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
  const response = await api.request('GET', CLIENT_CONFIG_PATH, { signal }).catch(ignoreApiError(403, 404))
  if (response === undefined)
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
  return (await listUnpublished<Machine>(session, MACHINES)).map(toMachineInfo)
}

export async function readIngressClasses(session: Reader): Promise<readonly IngressClass[]> {
  const { ingressClasses } = await readFleetInfo(session)
  if (ingressClasses !== undefined) return ingressClasses
  const { toPublicClass } = await loadPublicFacts()
  return (await listUnpublished<IngressClass>(session, INGRESS_CLASSES)).map(toPublicClass)
}

async function listUnpublished<T>({ api, signal }: Reader, type: ResourceType): Promise<readonly T[]> {
  try {
    return (await listObjects(api, type, { signal })).items as T[]
  } catch (cause) {
    if (!isApiError(cause, 403)) throw cause
    const problem = `you may not list ${type.plural}, and the server is too old to publish them`
    throw new Error(`${problem}; ask an administrator to run "flotilla upgrade"`, { cause })
  }
}
