/** The registry of placement rules. To add a rule, create a file and list it here. */

import { claims } from './claims.ts'
import { conflicts } from './conflicts.ts'
import { containerFiles } from './container-files.ts'
import { disk } from './disk.ts'
import { hostPorts } from './host-ports.ts'
import { machineId } from './machine-id.ts'
import { machineMetadata } from './machine-metadata.ts'
import { machineOf } from './machine-of.ts'
import { machineSelector } from './machine-selector.ts'
import { maxPerMachine } from './max-per-machine.ts'
import { nodeAffinity } from './node-affinity.ts'
import { podAffinity } from './pod-affinity.ts'
import { podNetwork } from './pod-network.ts'
import { podSpread } from './pod-spread.ts'
import { preferred } from './preferred.ts'
import { preparedImage } from './prepared-image.ts'
import { pressure } from './pressure.ts'
import { ready } from './ready.ts'
import { replaces } from './replaces.ts'
import { resourceClaims } from './resource-claims.ts'
import { fewestUnits, resources } from './resources.ts'
import type { Rule } from './rule.ts'
import { runsPods } from './runs-pods.ts'
import { schedulable } from './schedulable.ts'
import { spread } from './spread.ts'
import { state } from './state.ts'
import { noExecute, noSchedule, preferNoSchedule } from './taints.ts'
import { unitPorts } from './unit-ports.ts'
import { volumeData } from './volume-data.ts'

/** Filters, in the order in which rejections are reported. */
export const FILTERS: readonly Rule[] = [
  ready,
  disk,
  schedulable,
  runsPods,
  resourceClaims,
  pressure,
  podNetwork,
  state,
  machineId,
  machineMetadata,
  machineSelector,
  nodeAffinity,
  claims,
  volumeData,
  noSchedule,
  noExecute,
  machineOf,
  conflicts,
  replaces,
  resources,
  hostPorts,
  podAffinity,
  spread,
  podSpread,
  maxPerMachine,
]

/** Scores that take precedence over load. A free port comes first, because few units can start without one. */
export const PREFERENCES: readonly Rule[] = [
  unitPorts,
  podNetwork,
  preferNoSchedule,
  preferred,
  nodeAffinity,
  claims,
  podAffinity,
  spread,
  podSpread,
  containerFiles,
  preparedImage,
]

/**
 * In order of precedence; the machine name breaks ties. Load must be last, because `cache/eligible.ts` orders machines
 * by it.
 */
export const SCORES: readonly Rule[] = [...PREFERENCES, resources, fewestUnits]

export const RULES: readonly Rule[] = [...new Set([...FILTERS, ...SCORES])]
