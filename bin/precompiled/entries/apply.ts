/** The bundle of `apply` and `delete`. */
import { addApply, addDelete } from '../../apply/commands.ts'
import { processIo } from '../../cli/terminal/io.ts'
import { createRootCommand } from '../../root-command.ts'
import { runProgram } from '../run.ts'

runProgram(createRootCommand(processIo, addApply, addDelete))
