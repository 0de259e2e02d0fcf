/** Rejects a switch to WireGuard that would cut machines off, and a lease that claims the key of another. */
import { Machine, Subnet } from '../../crds/index.ts'
import { hasCurrentAgent, holderOf, SUPPORT_ANNOTATION, SUPPORTED } from '../../crds/subnet/wireguard.ts'
import { abbreviateList } from '../../lib/util/text.ts'
import { type AdmissionPlugin, rejection } from '../registry/admission.ts'
import { objectOf } from '../registry/entry.ts'
import type { Registry } from '../registry/registry.ts'
import { createRelatedLookup } from '../registry/related-objects.ts'

const FORCE_ANNOTATION = 'flotilla.dev/force-wireguard'
const MAX_NAMED = 10

export function wireguardAdmission(registry: Registry): AdmissionPlugin {
  return {
    handles: (kind, { operation }) => kind.key === Subnet.key && (operation === 'CREATE' || operation === 'UPDATE'),
    validate: async (object, { kind, previous, warn }) => {
      const [{ metadata, spec }, before] = [object as Subnet, (previous as Subnet | undefined)?.spec]
      const key = spec.wireguard?.publicKey
      if (key && key !== before?.wireguard?.publicKey) {
        await registry.cacheSync.ensure()
        const candidates = [...registry.feed.cache(kind).entries.from('')].filter(({ bytes }) => bytes.includes(key))
        const owner = candidates.find((entry) => (objectOf(entry) as Subnet).spec.wireguard?.publicKey === key)
        if (owner) throw rejection(kind, object, `spec.wireguard.publicKey is the key of the Subnet ${owner.name}`)
      }
      if (spec.parent !== undefined || spec.backend?.type !== 'wireguard' || before?.backend?.type === 'wireguard')
        return
      await registry.cacheSync.ensure()
      const { list } = createRelatedLookup(registry, undefined)
      const leases = (list(Subnet) as Subnet[]).filter((subnet) => subnet.spec.parent !== undefined)
      const outdated = findOutdated(leases, list(Machine) as Machine[])
      const problem = `WireGuard would cut off ${abbreviateList(outdated, MAX_NAMED)}, where an older agent or flanneld runs`
      const remedy = `upgrade or remove them, or annotate this Subnet with ${FORCE_ANNOTATION}=true`
      if (outdated.length > 0 && metadata.annotations?.[FORCE_ANNOTATION] !== 'true')
        throw rejection(kind, object, `${problem}; ${remedy}`)
      if (outdated.length > 0) warn(problem)
      for (const lease of leases) {
        const support = lease.metadata.annotations?.[SUPPORT_ANNOTATION] ?? SUPPORTED
        if (support !== SUPPORTED) warn(`${holderOf(lease)} will be cut off until this is fixed: ${support}`)
      }
    },
  }
}

/** A lease shows what its agent supports. For a machine without one, only the version is known. */
function findOutdated(leases: readonly Subnet[], machines: readonly Machine[]): string[] {
  const current = new Set(leases.filter(hasCurrentAgent).map(holderOf))
  const used = leases.filter(({ spec, status }) =>
    spec.machineName ? status?.programmedGeneration !== undefined : spec.publicIP && !spec.wireguard,
  )
  const old = machines.filter(({ status: { agentVersion = '' } = {} }) => isOldVersion(agentVersion))
  const names = new Set([...used.map(holderOf), ...old.map(({ metadata }) => metadata.name)])
  return [...names].filter((name) => !current.has(name)).sort()
}

const isOldVersion = (version: string): boolean => /^0\.[012]\./.test(version)
