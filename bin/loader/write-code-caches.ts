/** Writes the code cache of the modules next to this script, for the Node.js and the V8 flags that it runs with. */
import { writeCodeCache } from './code-cache.ts'
import { openModuleFile } from './module-file.ts'

writeCodeCache(openModuleFile(import.meta.dirname))
