/** The bundle of `get` and `watch`. */
import { addGet, addWatch } from '../../cli/objects/commands.ts'
import { processIo } from '../../cli/terminal/io.ts'
import { createRootCommand } from '../../root-command.ts'
import { runProgram } from '../run.ts'

runProgram(createRootCommand(processIo, addGet, addWatch))
