/** Warns about changes to the fleet's ingress settings that expose sites, or stop them from being served or renewed. */
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { Ingress, IngressClass } from '../../crds/kubernetes/network.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { planRequests } from '../../lib/domain/acme/requests.ts'
import { checkNamespace, readZones } from '../../lib/domain/acme/zones.ts'
import * as builtIn from '../../lib/domain/ingress/class.ts'
import { isExcluded } from '../../lib/domain/ingress/machines.ts'
import { readFrontProxies } from '../../lib/domain/ingress/proxies.ts'
import type { AdmissionPlugin } from '../registry/admission.ts'
import { objectOf } from '../registry/entry.ts'
import type { Registry } from '../registry/registry.ts'

export function ingressClassWarnings(registry: Registry): AdmissionPlugin {
  return {
    handles: (kind, { operation }) => kind.key === IngressClass.key && operation !== 'DELETE',
    validate: (object, { warn }) => {
      if (object.metadata.name !== builtIn.CLASS_NAME) return
      const ingressClass = object as builtIn.IngressClass
      const { trusted = [], proxyProtocol = [] } = readFrontProxies(ingressClass)
      if ([...trusted, ...proxyProtocol].some((range) => range.endsWith('/0')))
        warn('a range of trusted proxies covers all addresses, so any client can forge its address')
      for (const message of describeDeniedOrders(registry, ingressClass)) warn(message)
    },
  }
}

export function ingressExclusionWarnings(registry: Registry): AdmissionPlugin {
  return {
    handles: (kind, { operation }) => kind.key === Machine.key && operation === 'UPDATE',
    validate: (object, { previous, warn }) => {
      const isNewlyExcluded = isExcluded(object) && previous !== undefined && !isExcluded(previous)
      if (isNewlyExcluded && listOthers(registry, Machine, object).every(isExcluded))
        warn('every machine is excluded, so no Ingress is served')
    },
  }
}

function describeDeniedOrders(registry: Registry, changed: builtIn.IngressClass): string[] {
  const zones = readZones(changed.metadata)
  if (zones.length === 0) return []
  const classes = [changed, ...(listOthers(registry, IngressClass, changed) as builtIn.IngressClass[])]
  const requests = planRequests(listAll(registry, Ingress) as builtIn.Ingress[], classes)
  return [...requests].flatMap(([secret, { namespace, hosts }]) => {
    const denied = checkNamespace(zones, namespace, hosts)
    return denied === undefined ? [] : `Flotilla cannot order or renew Secret ${secret}: ${denied}`
  })
}

function listOthers(registry: Registry, kind: Kind, { metadata }: Pick<ApiObject, 'metadata'>): ApiObject[] {
  return listAll(registry, kind).filter((other) => other.metadata.name !== metadata.name)
}

function listAll(registry: Registry, kind: Kind): ApiObject[] {
  return [...registry.feed.cache(kind).entries.from('', '')].map(objectOf)
}
