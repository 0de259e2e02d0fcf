#!/usr/bin/env node
/** Entry point of the `flotilla` command. */
import { setFlagsFromString } from 'node:v8'
import { failWith } from './cli/terminal/failure.ts'
import { createProgram } from './program.ts'

const DAEMON_COMMANDS = ['up', 'server', 'controllers', 'agent', 'names']
/** Time allowed for loading modules, filling caches and opening watches. */
const STARTUP_MS = 5_000

/**
 * Keeps startup from growing the heap permanently. V8 doubles its young generation whenever enough objects survive and
 * never shrinks it, and startup loads thousands of long-lived functions. Suspending growth saves an idle process about
 * 20 MB.
 */
function limitStartupHeap(): void {
  // V8 rereads this flag at each growth, unlike the size limits.
  setFlagsFromString('--semi-space-growth-factor=1')
  setTimeout(() => setFlagsFromString('--semi-space-growth-factor=2'), STARTUP_MS).unref()
}

createProgram()
  .hook('preAction', (_program, action) => {
    if (DAEMON_COMMANDS.includes(action.name())) limitStartupHeap()
  })
  .parseAsync()
  .catch(failWith)
