import { printable } from '../../../lib/util/printable.ts'
import type { Paint } from './output.ts'

interface Condition {
  readonly type: string
  readonly status: string
  readonly message: string
}

/** One aligned line for a condition of the managed etcd. */
export function formatCondition({ type, status, message }: Condition, paint: Paint): string {
  const tone = status === 'True' ? 'good' : 'bad'
  return `${type.padEnd(14)} ${paint(tone, status.padEnd(5))}  ${printable(message)}`
}
