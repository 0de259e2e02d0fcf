// deadline: 1800 s
/** The pod and network suites, unchanged, with the newest Docker that Debian has. */
import { resolve } from 'node:path'
import * as assert from 'uvu/assert'
import { NEWEST_DOCKER, overlayPackages } from '../support/lab/debian-packages.ts'
import { runProcess } from '../support/process.ts'
import { suiteOf } from '../support/requirements.ts'

overlayPackages(NEWEST_DOCKER)

const test = suiteOf('the newest Docker', { needs: ['lab', 'nftables', 'docker', 'kubectl'] })
const ROOT = resolve(import.meta.dirname, '../..')

test('dockerd is version 28 or later', async () => {
  const { stdout } = await runProcess(['/usr/sbin/dockerd', '--version'])
  console.log(stdout.trim())
  assert.ok(Number(/version (\d+)/.exec(stdout)?.[1]) >= 28, stdout)
})

for (const [group = '', ...filters] of [
  ['integration', 'integration/pods/'],
  ['lab', 'lab/pods', 'lab/network', 'lab/docker-overlay'],
])
  test(`${filters.join(' and ')} pass`, async () => {
    const argv = ['node_modules/.bin/tsx', 'test/run.ts', group, ...filters]
    const { code, stdout, stderr } = await runProcess(argv, { cwd: ROOT, timeoutMs: 850_000 })
    assert.is(code, 0, `${stdout}${stderr}`)
  })

test.run()
