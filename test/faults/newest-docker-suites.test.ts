// deadline: 1800 s
/** The pod and network suites, unchanged, with the newest Docker that Debian has. */
import * as assert from 'uvu/assert'
import { NEWEST_DOCKER, overlayPackages } from '../support/lab/debian-packages.ts'
import { expectTestsToPass } from '../support/processes/nested-run.ts'
import { runProcess } from '../support/processes/process.ts'
import { suiteOf } from '../support/requirements.ts'

overlayPackages(NEWEST_DOCKER)

const test = suiteOf('the newest Docker', { needs: ['lab', 'nftables', 'docker', 'kubectl'] })
const PREFIXES = ['test/integration/pods/', 'test/lab/pods', 'test/lab/network', 'test/lab/docker-overlay'] as const

test('dockerd is version 28 or later', async () => {
  const { stdout } = await runProcess(['/usr/sbin/dockerd', '--version'])
  console.log(stdout.trim())
  assert.ok(Number(/version (\d+)/.exec(stdout)?.[1]) >= 28, stdout)
})

for (const prefix of PREFIXES) test(`the tests in ${prefix} pass`, () => expectTestsToPass(prefix))

test.run()
