/** Reads the objects behind Ingresses. */
import { INGRESS_CLASSES, INGRESSES } from '../../../lib/client/resources.ts'
import { CLASS_NAME, type Ingress, type IngressClass } from '../../../lib/domain/ingress/class.ts'
import { readIngressClasses } from '../../../lib/domain/operations/client/fleet-info.ts'
import { listObjects, readObjectIfExists } from '../../../lib/domain/operations/client/objects.ts'
import type { Session } from '../client/session.ts'

type Reader = Pick<Session, 'api' | 'signal'>

/** Undefined until the controllers have created it. */
export async function readBuiltInClass({ api, signal }: Reader): Promise<IngressClass | undefined> {
  return await readObjectIfExists(api, INGRESS_CLASSES, CLASS_NAME, { signal })
}

export interface Routing {
  readonly ingresses: readonly Ingress[]
  /** As the server publishes them to every user. */
  readonly classes: readonly IngressClass[]
}

/** Without a namespace, reads the Ingresses of the whole fleet. */
export async function readRouting(session: Reader, namespace?: string): Promise<Routing> {
  const { api, signal } = session
  const [{ items: ingresses }, classes] = await Promise.all([
    listObjects(api, INGRESSES, { namespace, signal }),
    readIngressClasses(session),
  ])
  return { ingresses, classes }
}
