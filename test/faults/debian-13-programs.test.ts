// deadline: 600 s
/** The Ingress suite, unchanged, with Debian 13's HAProxy. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { STAGE_REQUIREMENTS } from '../support/ingress/stage.ts'
import { rootOf, unpack } from '../support/lab/debian-packages.ts'
import { expectTestsToPass } from '../support/processes/nested-run.ts'
import { runProcess } from '../support/processes/process.ts'
import { suiteOf } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'

const test = suiteOf("Debian 13's programs", { needs: [...STAGE_REQUIREMENTS, 'dpkg'] })
const PACKAGES = { name: 'programs-trixie', suite: 'trixie', architecture: 'amd64', packages: ['haproxy'] }
const LIBRARIES = join(rootOf(PACKAGES), 'usr/lib/x86_64-linux-gnu')

/** A command prefix for a mount namespace in which `path` starts Debian 13's program, with that release's libraries. */
function replacing(path: string): string[] {
  const wrapper = join(tempDir(), 'wrapper')
  // HAProxy executes argv[0] at each reload.
  const loader = `"${LIBRARIES}/ld-linux-x86-64.so.2" --library-path "${LIBRARIES}" --argv0 ${path}`
  writeFileSync(wrapper, `#!/bin/sh\nexec ${loader} "${join(rootOf(PACKAGES), path)}" "$@"\n`, { mode: 0o755 })
  const script = `mount --bind "$0" ${path} && exec "$@"`
  return ['unshare', '--mount', 'sh', '-c', script, wrapper]
}

test.before(() => unpack(PACKAGES))

test('the Ingress tests pass with HAProxy 3.0', async () => {
  const wrapper = replacing('/usr/sbin/haproxy')
  assert.match((await runProcess([...wrapper, '/usr/sbin/haproxy', '-v'])).stdout, 'HAProxy version 3.0')
  await expectTestsToPass('test/integration/ingress/', wrapper)
})

test.run()
