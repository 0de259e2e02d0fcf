/**
 * The script for `node --build-snapshot`. The snapshot holds an initialized Node.js and the bytecode of its built-in
 * modules, both of which conda-forge's builds lack. It holds no state of the program.
 */
import { startupSnapshot } from 'node:v8'

/** Only modules that Node.js supports in a snapshot, which excludes `tls` and `http`. */
const PRELOADED = ['assert', 'crypto', 'dns', 'fs/promises', 'net', 'os', 'stream', 'timers/promises', 'zlib']

/** Runs the script on the command line. */
function main(): void {
  // Child processes inherit these arguments, and may start after an upgrade has removed the snapshot.
  process.execArgv = process.execArgv.filter((argument) => !argument.startsWith('--snapshot-blob='))
  const [, script = ''] = process.argv
  process.getBuiltinModule('module').runMain(script)
}

for (const name of PRELOADED) require(name)
startupSnapshot.setDeserializeMainFunction(main)
