// deadline: 240 s
/** If a newer kubectl is present, 1.20 runs only the version-specific scenes. test/faults runs the whole script. */
import { kubectls } from '../../support/clients/kubectl.ts'
import { runKubectlScript } from './script.ts'

await runKubectlScript('1.20', (await kubectls()).length > 1 ? 'differing' : 'all')
