/** Every rule of placement: a new one is a file and a line here. */
import { claims } from './claims.ts'
import { conflicts } from './conflicts.ts'
import { hostPorts } from './host-ports.ts'
import { machineId } from './machine-id.ts'
import { machineMetadata } from './machine-metadata.ts'
import { machineOf } from './machine-of.ts'
import { machineSelector } from './machine-selector.ts'
import { maxPerMachine } from './max-per-machine.ts'
import { nodeAffinity } from './node-affinity.ts'
import { podAffinity } from './pod-affinity.ts'
import { podSpread } from './pod-spread.ts'
import { preferred } from './preferred.ts'
import { pressure } from './pressure.ts'
import { ready } from './ready.ts'
import { replaces } from './replaces.ts'
import { fewestUnits, resources } from './resources.ts'
import type { Rule } from './rule.ts'
import { runsPods } from './runs-pods.ts'
import { schedulable } from './schedulable.ts'
import { spread } from './spread.ts'
import { noExecute, noSchedule, preferNoSchedule } from './taints.ts'

/** Those that refuse machines, in the order in which a refusal is told. */
export const FILTERS: readonly Rule[] = [
  ready,
  schedulable,
  runsPods,
  pressure,
  machineId,
  machineMetadata,
  machineSelector,
  nodeAffinity,
  claims,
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

/** Those that make one machine better than another, whatever its load. Those about the machine alone (`fixed`) come first. */
export const PREFERENCES: readonly Rule[] = [
  preferNoSchedule,
  preferred,
  nodeAffinity,
  claims,
  podAffinity,
  spread,
  podSpread,
]

/** The first decides; the next only among equals, then the name. Load comes last: `cache/eligible.ts` keeps machines in its order. */
export const SCORES: readonly Rule[] = [...PREFERENCES, resources, fewestUnits]

export const RULES: readonly Rule[] = [...new Set([...FILTERS, ...SCORES])]
