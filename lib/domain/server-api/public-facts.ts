/** Reduces cluster-scoped objects to the parts that `FleetInfo` publishes. Pure. */

import { ACME_DIRECTORY, ACME_ZONES, AUTOMATIC_DEFAULT } from '../../../crds/keys/ingress.ts'
import { AGENT_FEATURES, hasAgentFeature } from '../../../crds/machine/agent-features.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { readZones } from '../acme/zones.ts'
import { lacksDocker } from '../images/holders.ts'
import { type IngressClass, IS_DEFAULT } from '../ingress/class.ts'
import { isMachineReady } from '../machines/state.ts'
import type { MachineInfo } from './fleet-info.ts'

const PUBLIC_ANNOTATIONS = [IS_DEFAULT, AUTOMATIC_DEFAULT, ACME_DIRECTORY]

export function toMachineInfo(machine: Readonly<Machine>): MachineInfo {
  const { metadata, spec, status } = machine
  const isRestricted = spec?.unschedulable === true || (spec?.taints ?? []).length > 0
  return {
    name: metadata.name,
    architecture: status?.architecture,
    hasDocker: !lacksDocker(machine),
    acceptsPods: isMachineReady(machine) && !isRestricted && status?.allocatable?.pods !== undefined,
    allowedUnsafeSysctls: status?.allowedUnsafeSysctls,
    agentFeatures: status?.agentVersion ? AGENT_FEATURES.filter((name) => hasAgentFeature(machine, name)) : undefined,
  }
}

/** Omits the ACME account, the DNS servers, the trusted proxies, and the namespaces that may use each zone. */
export function toPublicClass({ apiVersion, kind, metadata, spec }: IngressClass): IngressClass {
  const published = Object.entries(metadata.annotations ?? {}).filter(([key]) => PUBLIC_ANNOTATIONS.includes(key))
  const zones = readZones(metadata).map(({ name, provider }) => ({ name, provider, namespaces: [] }))
  if (zones.length > 0) published.push([ACME_ZONES, JSON.stringify(zones)])
  const { name, creationTimestamp = null } = metadata
  return {
    apiVersion,
    kind,
    metadata: { name, creationTimestamp, annotations: Object.fromEntries(published) },
    spec: spec && { controller: spec.controller },
  }
}
