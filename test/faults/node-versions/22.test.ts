// deadline: 600 s
/** The README's two commands on Node.js 22. */
import { freshCloneSuite } from '../../suites/fresh-clone.ts'

freshCloneSuite('22').run()
