/** `tree-writer.ts DIRECTORY SEED` changes the directory until SIGTERM, which never interrupts a change. */
import { changeTree } from './changing-tree.ts'

const INTERVAL_MS = 10
const [root = '', firstSeed = '1'] = process.argv.slice(2)
let seed = Number(firstSeed) * 1_000_000

const timer = setInterval(() => changeTree(root, ++seed, 1), INTERVAL_MS)
process.once('SIGTERM', () => clearInterval(timer))
changeTree(root, seed, 20)
console.log('writing')
