/** The bundle of shell completion, which needs the definitions of all commands. The build omits their actions. */
import { createProgram } from '../../program.ts'
import { runProgram } from '../run.ts'

runProgram(createProgram())
