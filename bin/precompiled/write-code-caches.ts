/** Writes the code caches of the bundles next to this script, for the Node.js and the V8 flags that it runs with. */
import { BUNDLED_COMMANDS } from './bundles.ts'
import { writeCache } from './load.ts'

for (const name of Object.keys(BUNDLED_COMMANDS)) writeCache(import.meta.dirname, name)
