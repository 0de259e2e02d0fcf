#!/usr/bin/env node
/** Entry point of the `flotilla` command. */
import { failWith } from './cli/terminal/failure.ts'
import {
  delayOptimization,
  limitHeapGarbage,
  limitStartupHeap,
  minimizeHeap,
  preloadBuiltins,
  skipWasmOptimization,
} from './daemons/heap.ts'
import { createProgram } from './program.ts'

const MACHINE_DAEMONS = ['agent', 'dns']
const DAEMON_COMMANDS = ['up', 'server', 'controllers', ...MACHINE_DAEMONS]
const EXIT_GRACE_MS = 5_000

let isDaemon = false
let isServer = false

createProgram()
  .hook('preAction', (_program, action) => {
    preloadBuiltins()
    isDaemon = DAEMON_COMMANDS.includes(action.name())
    if (!isDaemon) return skipWasmOptimization()
    isServer = action.name() === 'server'
    if (MACHINE_DAEMONS.includes(action.name())) minimizeHeap()
    else limitStartupHeap()
    limitHeapGarbage()
    delayOptimization()
  })
  .parseAsync()
  .then(() => {
    // The server has closed its store by now. A leftover connection would make systemd wait 90 s and kill it.
    if (isServer) setTimeout(() => process.exit(), EXIT_GRACE_MS).unref()
  })
  .catch((error: unknown) => {
    failWith(error)
    // An open socket or a child process must not keep a failed daemon alive, because systemd would not restart it.
    if (isDaemon) setTimeout(() => process.exit(), EXIT_GRACE_MS).unref()
  })
