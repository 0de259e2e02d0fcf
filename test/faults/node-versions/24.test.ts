// deadline: 600 s
/** The README's two commands on Node.js 24. */
import { freshCloneSuite } from '../../suites/fresh-clone.ts'

freshCloneSuite('24').run()
