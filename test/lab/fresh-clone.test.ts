// deadline: 600 s
/** The README's two commands on the oldest supported Node.js. test/faults/node-versions has the other versions. */
import { freshCloneSuite } from '../suites/fresh-clone.ts'

freshCloneSuite('20').run()
