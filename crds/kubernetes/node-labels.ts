import type { Machine } from '../machine/machine.ts'

export type Labels = Record<string, string>

/** The machine's own labels plus the well-known node labels. */
export function nodeLabels(machine: Readonly<Machine>): Labels {
  return { ...wellKnownLabels(machine), ...machine.metadata.labels }
}

/** The labels that Kubernetes affinities and selectors expect, including the deprecated `beta` names. */
export function wellKnownLabels({ metadata, status }: Readonly<Machine>): Labels {
  const arch = status?.architecture && architecture(status.architecture)
  return {
    ...(arch && { 'beta.kubernetes.io/arch': arch, 'kubernetes.io/arch': arch }),
    'beta.kubernetes.io/os': 'linux',
    'kubernetes.io/os': 'linux',
    'kubernetes.io/hostname': metadata.name,
  }
}

/** Kubernetes uses Go's architecture names. */
export function architecture(machine: string): string {
  return ({ x86_64: 'amd64', x64: 'amd64', aarch64: 'arm64' } as Labels)[machine] ?? machine
}

/** '' for a machine without a zone label. */
export function zoneOf({ metadata: { labels } }: Pick<Machine, 'metadata'>): string {
  return labels?.zone ?? labels?.['topology.kubernetes.io/zone'] ?? ''
}

/** A spread rule that prefers different machines, but never leaves a replica unscheduled. */
export const MACHINE_SPREAD = {
  topologyKey: 'kubernetes.io/hostname',
  maxSkew: 1,
  whenUnsatisfiable: 'ScheduleAnyway',
} as const
