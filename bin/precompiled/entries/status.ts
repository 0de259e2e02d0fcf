/** The bundle of `status`, `why` and `logs`. */
import { addStatusCommand, addWhyCommand } from '../../cli/status/commands.ts'
import { processIo } from '../../cli/terminal/io.ts'
import { addJournal } from '../../cli/units/commands.ts'
import { checkProduction } from '../../production/commands.ts'
import { type AddCommands, createRootCommand } from '../../root-command.ts'
import { runProgram } from '../run.ts'

const addStatus: AddCommands = (program, io) => addStatusCommand(program, io, checkProduction)

runProgram(createRootCommand(processIo, addStatus, addWhyCommand, addJournal))
