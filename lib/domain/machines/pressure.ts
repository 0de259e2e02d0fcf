/** The Machine conditions that report a shortage. Unlike most conditions, they are healthy when False. */
import type { Pod } from '../../../crds/kubernetes/index.ts'

/** Each condition, with the key of the NoSchedule taint that a pod tolerates to ignore it. */
const TAINT_KEYS = {
  MemoryPressure: 'node.kubernetes.io/memory-pressure',
  DiskPressure: 'node.kubernetes.io/disk-pressure',
} as const

export type Pressure = keyof typeof TAINT_KEYS
export const PRESSURES = Object.keys(TAINT_KEYS) as readonly Pressure[]

export function isPressure(type: string): type is Pressure {
  return Object.hasOwn(TAINT_KEYS, type)
}

/** As in Kubernetes, memory pressure repels only BestEffort pods. */
export function toleratesPressure({ spec, status }: Pick<Pod, 'spec' | 'status'>, pressure: Pressure): boolean {
  if (pressure === 'MemoryPressure' && (status?.qosClass ?? 'BestEffort') !== 'BestEffort') return true
  return (spec.tolerations ?? []).some(
    ({ key, operator, value, effect }) =>
      (!effect || effect === 'NoSchedule') &&
      (operator === 'Exists' ? !key || key === TAINT_KEYS[pressure] : key === TAINT_KEYS[pressure] && !value),
  )
}
