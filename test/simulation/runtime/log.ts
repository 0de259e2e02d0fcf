/** Sends the product's logs to the trace. */
import pino, { type Logger } from 'pino'
import { kernel } from './kernel.ts'

/** Stack traces are left out, because they name the temporary directory of the bundle. */
export function createTraceLog(): Logger {
  const serializers = { err: (error: unknown) => String(error) }
  const write = (line: string): void => {
    if (kernel.current.isAlive) kernel.record(`log ${kernel.current.name}: ${line.trimEnd()}`)
  }
  return pino({ level: 'info', base: null, timestamp: false, serializers }, { write })
}
