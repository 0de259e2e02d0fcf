/**
 * The script for `node --build-snapshot`. The snapshot holds an initialized Node.js and the bytecode of its built-in
 * modules, both of which conda-forge's builds lack. It holds no state of the program.
 */
import { basename, dirname } from 'node:path'
import { startupSnapshot } from 'node:v8'
import { findBundle } from './bundles.ts'
import { runBundle } from './load.ts'

/** Only modules that Node.js supports in a snapshot, which excludes `tls` and `http`. */
const PRELOADED = ['assert', 'crypto', 'dns', 'fs/promises', 'net', 'os', 'stream', 'timers/promises', 'zlib']

/** Runs the script on the command line. A bundle is run directly, which avoids starting the loader of ES modules. */
function main(): void {
  // Child processes inherit these arguments, and may start after an upgrade has removed the snapshot.
  process.execArgv = process.execArgv.filter((argument) => !argument.startsWith('--snapshot-blob='))
  const [, script = '', ...words] = process.argv
  const bundle = basename(script) === 'flotilla.js' ? findBundle(words) : undefined
  if (bundle === undefined) process.getBuiltinModule('module').runMain(script)
  else runBundle(dirname(script), bundle)
}

for (const name of PRELOADED) require(name)
startupSnapshot.setDeserializeMainFunction(main)
