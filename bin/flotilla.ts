#!/usr/bin/env node
/** Entry point of the `flotilla` command. */
import { failWith } from './cli/terminal/failure.ts'
import { limitHeapGarbage, limitStartupHeap } from './daemons/heap.ts'
import { createProgram } from './program.ts'

const DAEMON_COMMANDS = ['up', 'server', 'controllers', 'agent', 'names']

createProgram()
  .hook('preAction', (_program, action) => {
    if (!DAEMON_COMMANDS.includes(action.name())) return
    limitStartupHeap()
    limitHeapGarbage()
  })
  .parseAsync()
  .catch(failWith)
