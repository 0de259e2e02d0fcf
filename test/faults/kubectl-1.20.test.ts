/** Runs the whole script with kubectl 1.20. CI runs only the version-specific scenes. */
import { playScript } from '../integration/kubectl/script.ts'

await playScript('1.20')
