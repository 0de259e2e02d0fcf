/** A new Ingress that names no class gets the default IngressClass. */
import { Ingress, IngressClass } from '../../crds/kubernetes/network.ts'
import { recordAt } from '../../crds/kubernetes/shared/built-in.ts'
import type { AdmissionPlugin } from '../registry/admission.ts'
import type { Registry } from '../registry/registry.ts'
import { createRelatedLookup } from '../registry/related-objects.ts'

const IS_DEFAULT = 'ingressclass.kubernetes.io/is-default-class'
const LEGACY_CLASS = 'kubernetes.io/ingress.class'

export function defaultIngressClass(registry: Registry): AdmissionPlugin {
  return {
    handles: (kind, { operation }) => kind.key === Ingress.key && operation === 'CREATE',
    mutate: async (ingress) => {
      const spec = recordAt(ingress, 'spec')
      if (!spec || spec.ingressClassName !== undefined || ingress.metadata.annotations?.[LEGACY_CLASS] !== undefined)
        return
      await registry.fresh.ensure()
      const createdMs = (time: string | null | undefined) => Date.parse(time ?? '')
      // Of several defaults the newest wins, and of those the first by name.
      const [newest] = createRelatedLookup(registry, undefined)
        .list(IngressClass)
        .map(({ metadata }) => metadata)
        .filter(({ annotations }) => annotations?.[IS_DEFAULT] === 'true')
        .sort((a, b) => createdMs(b.creationTimestamp) - createdMs(a.creationTimestamp))
      if (newest) spec.ingressClassName = newest.name
    },
  }
}
