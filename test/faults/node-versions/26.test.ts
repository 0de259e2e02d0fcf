// deadline: 600 s
/** The README's two commands on Node.js 26. */
import { freshCloneSuite } from '../../suites/fresh-clone.ts'

freshCloneSuite('26').run()
