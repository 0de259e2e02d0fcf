/** The input of the health gates, which decide whether a host keeps a new OS release or Flotilla package. */
import * as z from 'zod'
import { durationOr } from '../../../crds/kind/duration.ts'
import { type HealthGate, UPDATE_DEFAULTS, type UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'

/** The settings for evaluating a boot without an API server. */
export const TrialSettings = z.object({
  /** An older release may read gates written by a newer one, and ignores those it does not know. */
  gates: z.array(z.custom<HealthGate>((gate) => typeof gate === 'object')),
  /** For reaching an API server, and for gates without a timeout. */
  timeoutMs: z.number().optional(),
  bootTries: z.int(),
  soakMs: z.number(),
  /** The baseline before the reboot: failed units, and running units and pods. */
  before: z.object({ failedUnits: z.array(z.string()), running: z.array(z.string()) }),
})
export type TrialSettings = Readonly<z.infer<typeof TrialSettings>>

/** Written by `flotilla upgrade` and read by the new version, which may be a later release: only add optional fields. */
export interface CheckSettings extends TrialSettings {
  readonly machine: string | undefined
  readonly isServer: boolean
  readonly timeoutMs: number
  /** The check lasts at least this long, because workloads stay Ready until their probes have failed often enough. */
  readonly minimumMs?: number
}

export interface Workload {
  /** `unit web.service`, `pod default/web`, `Docker`. */
  readonly name: string
  /** For a pod: all its containers are ready. */
  readonly isRunning: boolean
  /** Reveals a container that crashed and restarted between two checks. */
  readonly restarts?: number
}

const DEFAULT_GATES = [{ noFailedUnits: true }, { workloadsBack: true }]

/** Uses the defaults if there is no policy. */
export function readTrialSettings(
  policy: Pick<Readonly<UpdatePolicy>, 'spec'> | undefined,
): Omit<TrialSettings, 'before'> {
  const { healthGates, healthTimeout, bootTries, soak } = policy?.spec ?? {}
  return {
    gates: healthGates ?? DEFAULT_GATES,
    timeoutMs: durationOr(healthTimeout, UPDATE_DEFAULTS.gateMs),
    bootTries: bootTries ?? UPDATE_DEFAULTS.bootTries,
    soakMs: durationOr(soak, UPDATE_DEFAULTS.soakMs),
  }
}
