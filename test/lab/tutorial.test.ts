// deadline: 300 s
/** Runs the commands of docs/getting-started/tutorial.md on real machines and compares their output with the page. */
import { readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { createManualRunner, parseManual, type Shell } from '../support/clients/manual.ts'
import { startLabFleet } from '../support/lab/lab-fleet.ts'
import { runProcess } from '../support/processes/process.ts'
import { BUNDLE } from '../support/processes/product.ts'
import { commandPath, suiteOf } from '../support/requirements.ts'

const test = suiteOf('the tutorial', { needs: ['lab', 'nftables', 'docker', 'kubectl'] })
const ROOT = resolve(import.meta.dirname, '../..')

/** The machines cannot reach a registry, so they build the tutorial's image from the host's busybox. */
const importImage = () => `mkdir -p /var/image/bin; cp ${commandPath('busybox')} /var/image/bin
for name in sh timeout wget sleep; do ln -s busybox /var/image/bin/$name; done
tar -C /var/image -c . | docker import -c 'ENV PATH=/bin' - busybox:1.37`

test('every command succeeds and prints what the page shows', async () => {
  await using fleet = await startLabFleet(3)
  await Promise.all(fleet.machines.map((machine) => fleet.on(machine, importImage())))
  const shell: Shell = async (command) => {
    const script = `exec 2>&1; flotilla() { "${process.execPath}" "${BUNDLE}" "$@"; }\n${command}`
    const env = { KUBECONFIG: fleet.product.kubeconfig }
    const { code, stdout } = await runProcess(['bash', '-c', script], { cwd: ROOT, env, timeoutMs: 130_000 })
    return { code: code ?? 1, output: stdout }
  }
  const page = readFileSync(join(ROOT, 'docs/getting-started/tutorial.md'), 'utf8')
  await createManualRunner({ '': shell }, new Map())(parseManual(page, 'docs/getting-started/tutorial.md'))
})

test.run()
