/** Reads the objects behind Ingresses, tolerating the limited permissions of a namespace's users. */
import { isApiError } from '../../../lib/client/api-error.ts'
import { INGRESS_CLASSES, INGRESSES, type ResourceType } from '../../../lib/client/resources.ts'
import type { Ingress, IngressClass } from '../../../lib/ingress/class.ts'
import { listObjects, readObjectIfExists } from '../client/objects.ts'
import type { Session } from '../client/session.ts'

export const FORBIDDEN = 'forbidden'
type Reader = Pick<Session, 'api' | 'signal'>

/** Undefined if the object does not exist. */
export async function findObject<T>(
  { api, signal }: Reader,
  type: ResourceType,
  name: string,
  namespace?: string,
): Promise<Readonly<T> | undefined> {
  return (await readObjectIfExists(api, type, name, { namespace, signal })) as unknown as Readonly<T> | undefined
}

async function unlessForbidden<T>(request: Promise<T>): Promise<T | typeof FORBIDDEN> {
  try {
    return await request
  } catch (error) {
    if (isApiError(error, 403)) return FORBIDDEN
    throw error
  }
}

export async function listAll<T>(
  { api, signal }: Reader,
  type: ResourceType,
  namespace?: string,
): Promise<readonly Readonly<T>[]> {
  return (await listObjects(api, type, { namespace, signal })).items as unknown as readonly Readonly<T>[]
}

export interface Routing {
  /** Of all namespaces if the user may list them. */
  readonly ingresses: readonly Readonly<Ingress>[]
  readonly classes: readonly Readonly<IngressClass>[] | typeof FORBIDDEN
}

export async function readRouting(session: Reader, namespace: string): Promise<Routing> {
  const [all, classes] = await Promise.all([
    unlessForbidden(listAll<Ingress>(session, INGRESSES)),
    unlessForbidden(listAll<IngressClass>(session, INGRESS_CLASSES)),
  ])
  return { ingresses: all === FORBIDDEN ? await listAll<Ingress>(session, INGRESSES, namespace) : all, classes }
}
