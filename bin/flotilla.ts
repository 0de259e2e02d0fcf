#!/usr/bin/env node
/** Entry point of the `flotilla` command. */
import { failWith } from './cli/terminal/failure.ts'
import { limitHeapGarbage, limitStartupHeap, minimizeHeap } from './daemons/heap.ts'
import { createProgram } from './program.ts'

const MACHINE_DAEMONS = ['agent', 'names']
const DAEMON_COMMANDS = ['up', 'server', 'controllers', ...MACHINE_DAEMONS]

createProgram()
  .hook('preAction', (_program, action) => {
    if (!DAEMON_COMMANDS.includes(action.name())) return
    if (MACHINE_DAEMONS.includes(action.name())) minimizeHeap()
    else limitStartupHeap()
    limitHeapGarbage()
  })
  .parseAsync()
  .catch(failWith)
