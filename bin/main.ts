/** Runs any command or daemon. */
import { failWith } from './cli/terminal/failure.ts'
import { processIo } from './cli/terminal/io.ts'
import { isDaemon, tuneV8 } from './daemons/tuning.ts'
import { createProgram } from './program.ts'

const EXIT_GRACE_MS = 5_000

let command = ''

createProgram(processIo, process.argv.slice(2))
  .hook('preAction', (_program, action) => {
    command = action.name()
    tuneV8(command)
  })
  .parseAsync()
  .then(() => {
    // The server has closed its store by now. A leftover connection would make systemd wait 90 s and kill it.
    if (command === 'server') setTimeout(() => process.exit(), EXIT_GRACE_MS).unref()
  })
  .catch((error: unknown) => {
    failWith(error)
    // An open socket or a child process must not keep a failed daemon alive, because systemd would not restart it.
    if (isDaemon(command)) setTimeout(() => process.exit(), EXIT_GRACE_MS).unref()
  })
