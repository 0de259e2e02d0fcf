/** Runs the command line in a precompiled bundle. */
import { subscribe } from 'node:diagnostics_channel'
import type { Command } from 'commander'
import { failWith } from '../cli/terminal/failure.ts'
import { skipWasmOptimization } from '../daemons/tuning.ts'

export function runProgram(program: Command): void {
  // As late as possible, because V8 rejects the precompiled code of built-in modules once a flag has changed.
  subscribe('undici:client:beforeConnect', () => setImmediate(skipWasmOptimization))
  program.parseAsync().catch(failWith)
}
