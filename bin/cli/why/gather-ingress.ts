/** Reads the objects between an Ingress and its endpoints. */
import type { Secret, Service } from '../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { forEachConcurrently } from '../../../lib/controller/controller.ts'
import type { Ingress } from '../../../lib/ingress/class.ts'
import { MACHINES, SERVICES } from '../client/resources.ts'
import type { Session } from '../client/session.ts'
import { FORBIDDEN, findObject, listAll, readRouting, SECRETS, unlessForbidden } from '../ingress/objects.ts'
import { type Backend, type IngressSnapshot, verdictOf } from './why-ingress.ts'
import type { Explanation } from './why-unit.ts'

const CONCURRENCY = 4

export async function gatherIngress(
  session: Session,
  ingress: Ingress,
  explainService: (name: string) => Promise<Explanation>,
): Promise<IngressSnapshot> {
  const { namespace = 'default' } = ingress.metadata
  const routing = await readRouting(session, namespace)
  const verdict = verdictOf(ingress, routing)
  const machines = await unlessForbidden(listAll<Machine>(session, MACHINES))
  const secrets = new Map<string, Readonly<Secret> | undefined | typeof FORBIDDEN>()
  const secretNames = [...verdict.tls.map(({ secretName }) => secretName), verdict.settings.authSecret ?? []].flat()
  await forEachConcurrently([...new Set(secretNames)], CONCURRENCY, async (name) => {
    secrets.set(name, await unlessForbidden(findObject<Secret>(session, SECRETS, name, namespace)))
  })
  const backends = new Map<string, Backend>()
  const serviceNames = verdict.routes.flatMap(({ backend }) => backend?.name ?? [])
  await forEachConcurrently([...new Set(serviceNames)], CONCURRENCY, async (name) => {
    const service = await findObject<Service>(session, SERVICES, name, namespace)
    const explanation = service && (await unlessForbidden(explainService(name)))
    backends.set(name, { service, explanation: explanation === FORBIDDEN ? undefined : explanation })
  })
  const now = new Date()
  return { ...routing, verdict, machines: machines === FORBIDDEN ? undefined : machines, secrets, backends, now }
}
