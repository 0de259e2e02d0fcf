/** Runs the whole script with kubectl 1.20. CI runs only the version-specific scenes. */
import { runKubectlScript } from '../integration/kubectl/script.ts'

await runKubectlScript('1.20')
