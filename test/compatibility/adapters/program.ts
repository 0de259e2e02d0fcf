/** The current CLI, as the release's tests call it. */
export { createProgram } from '../../../bin/program.ts'
