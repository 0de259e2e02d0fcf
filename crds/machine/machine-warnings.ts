/** The Machine conditions that announce a failure. Each exists only while it is True, and affects no workload. */
export const MACHINE_WARNINGS = ['DiskSpaceLow', 'CertificateExpiring', 'KeyringExpiring', 'HostCrashed'] as const

export interface MachineWarning {
  readonly type: (typeof MACHINE_WARNINGS)[number]
  readonly reason: string
  /** Includes the remedy. */
  readonly message: string
}

export function isMachineWarning(type: string): boolean {
  return MACHINE_WARNINGS.some((warning) => warning === type)
}
