/** Maps `x-flotilla.host` to the objects that `flotilla expose` would create. Pure. */

import type { ApiObject } from '../../../crds/kind/kind.ts'
import { isComposeObject } from '../../../crds/kubernetes/compose-labels.ts'
import type { Ingress } from '../../../lib/domain/ingress/class.ts'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import type { Routing } from '../../cli/ingress/objects.ts'
import {
  buildIngress,
  buildRoutePolicy,
  buildRouteService,
  checkRouteIsServed,
  chooseTls,
  findIngress,
  HTTP_SUFFIX,
  normalizeHosts,
  type Route,
} from '../../cli/ingress/route.ts'
import type { ServiceContext } from './context.ts'
import { EXTENSION } from './extension.ts'
import { listContainerPorts, readinessSettings } from './ports.ts'

/** Of an Ingress that is about to be created: after the existing ones, and before the one that is being checked. */
const PLANNED_TIMESTAMP = '9998-01-01T00:00:00Z'

/** Returns the objects by service. Each route is checked against those before it, and may share their certificate. */
export function mapHttps(contexts: readonly ServiceContext[]): Map<string, ApiObject[]> {
  const objectsByService = new Map<string, ApiObject[]>()
  const planned: Ingress[] = []
  for (const context of contexts) {
    const { extension, namespace, fleet, report } = context
    if (extension.host === undefined) {
      checkUnusedKeys(context)
      continue
    }
    // The project's current Ingresses are about to be replaced.
    const foreign = fleet.routing.ingresses.filter(
      (ingress) => ingress.metadata.namespace !== namespace || !isComposeObject(ingress),
    )
    const routing = { ...fleet.routing, ingresses: [...planned, ...foreign] }
    try {
      const route = planRoute(context, [extension.host].flat(), routing)
      const ingress = buildIngress(route)
      const current = findIngress(fleet.routing, namespace, route.name)
      const withCurrent = [...new Set([...routing.ingresses, ...(current ? [current] : [])])]
      checkRouteIsServed(ingress, { ...routing, ingresses: withCurrent }, route.hosts.join(', '))
      const creationTimestamp = current?.metadata.creationTimestamp ?? PLANNED_TIMESTAMP
      planned.push({ ...ingress, metadata: { ...ingress.metadata, creationTimestamp } })
      const service = buildRouteService(route, readinessSettings(context))
      objectsByService.set(context.name, [service, buildRoutePolicy(route), ingress])
    } catch (error) {
      report.refuse(EXTENSION, errorMessage(error))
    }
  }
  return objectsByService
}

function checkUnusedKeys({ extension, report }: ServiceContext): void {
  for (const key of ['port', 'path', 'tls', 'tls_secret'] as const)
    if (extension[key] !== undefined) report.refuse(`${EXTENSION}.${key}`, 'needs a host name; add "host"')
}

/** Throws if the route is invalid. */
function planRoute(context: ServiceContext, wantedHosts: readonly string[], routing: Routing): Route {
  const { extension, namespace, labels, report } = context
  const { path = '/', tls: isWanted = true, tls_secret: secretName } = extension
  if (!isWanted && secretName !== undefined)
    throw new ProjectError('"tls: false" contradicts "tls_secret"; remove one of them')
  const name = `${context.objectName}${HTTP_SUFFIX}`
  const hosts = normalizeHosts(wantedHosts, 'host')
  const tls = chooseTls({ namespace, name, hosts }, { isWanted, secretName }, routing)
  if (isWanted && tls === undefined)
    report.warn(
      `${EXTENSION}.host`,
      'served only over HTTP, because the fleet cannot order its certificate; run "flotilla acme enable" and apply again, or set "tls_secret" or "tls: false"',
    )
  return { namespace, name, hosts, path, tls, selector: labels, port: choosePort(context), marks: { labels } }
}

function choosePort({ extension, service }: ServiceContext): number {
  if (extension.port !== undefined) return extension.port
  const ports = listContainerPorts(service).flatMap(({ containerPort, protocol }) =>
    protocol === 'TCP' ? containerPort : [],
  )
  const [first] = ports
  if (first !== undefined && ports.length === 1) return first
  const declared = first === undefined ? 'no TCP port' : `the ports ${ports.join(', ')}`
  throw new ProjectError(`the service declares ${declared}; set "port" to the one on which its container serves HTTP`)
}
