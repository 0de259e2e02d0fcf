/** Reads the objects behind Ingresses. */
import { INGRESSES, type ResourceType } from '../../../lib/client/resources.ts'
import type { Ingress, IngressClass } from '../../../lib/domain/ingress/class.ts'
import { readIngressClasses } from '../client/fleet-info.ts'
import { listObjects, readObjectIfExists } from '../client/objects.ts'
import type { Session } from '../client/session.ts'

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

export async function listAll<T>(
  { api, signal }: Reader,
  type: ResourceType,
  namespace?: string,
): Promise<readonly Readonly<T>[]> {
  return (await listObjects(api, type, { namespace, signal })).items as unknown as readonly Readonly<T>[]
}

export interface Routing {
  readonly ingresses: readonly Ingress[]
  /** As the server publishes them to every user. */
  readonly classes: readonly IngressClass[]
}

/** Without a namespace, reads the Ingresses of the whole fleet. */
export async function readRouting(session: Reader, namespace?: string): Promise<Routing> {
  const [ingresses, classes] = await Promise.all([
    listAll<Ingress>(session, INGRESSES, namespace),
    readIngressClasses(session),
  ])
  return { ingresses, classes }
}
