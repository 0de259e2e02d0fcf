/** The warnings that an agent reports on its Machine. */

/** A warning's type and reason: deleted data was erased before the end of its undo period. */
export const EARLY_ERASURE = 'DeletedDataErased'

/** The Machine conditions that announce a failure. Each exists only while it is True, and affects no workload. */
export const MACHINE_WARNINGS = [
  'DiskSpaceLow',
  'CertificateExpiring',
  'KeyringExpiring',
  'HostCrashed',
  EARLY_ERASURE,
] as const

export interface MachineWarning {
  readonly type: (typeof MACHINE_WARNINGS)[number]
  readonly reason: string
  /** Includes the remedy. */
  readonly message: string
}

export function isMachineWarning(type: string): boolean {
  return MACHINE_WARNINGS.some((warning) => warning === type)
}
