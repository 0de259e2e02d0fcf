// deadline: 600 s
/** The Ingress and backup suites, unchanged, with Debian 13's HAProxy and restic. */
import { writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import * as assert from 'uvu/assert'
import { STAGE_REQUIREMENTS } from '../support/ingress/stage.ts'
import { rootOf, unpack } from '../support/lab/debian-packages.ts'
import { runProcess } from '../support/process.ts'
import { suiteOf } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'

const test = suiteOf("Debian 13's programs", { needs: [...STAGE_REQUIREMENTS, 'dpkg', 'restic', 'rclone'] })
const ROOT = resolve(import.meta.dirname, '../..')
const PACKAGES = { name: 'programs-trixie', suite: 'trixie', architecture: 'amd64', packages: ['haproxy', 'restic'] }
const LIBRARIES = join(rootOf(PACKAGES), 'usr/lib/x86_64-linux-gnu')

/** Runs a command in a mount namespace in which `path` starts Debian 13's program, with that release's libraries. */
function runWith(path: string, argv: readonly string[]) {
  const wrapper = join(tempDir(), 'wrapper')
  // HAProxy executes argv[0] at each reload.
  const loader = `"${LIBRARIES}/ld-linux-x86-64.so.2" --library-path "${LIBRARIES}" --argv0 ${path}`
  writeFileSync(wrapper, `#!/bin/sh\nexec ${loader} "${join(rootOf(PACKAGES), path)}" "$@"\n`, { mode: 0o755 })
  const script = `mount --bind "$0" ${path} && exec "$@"`
  return runProcess(['unshare', '--mount', 'sh', '-c', script, wrapper, ...argv], { cwd: ROOT, timeoutMs: 280_000 })
}

test.before(() => unpack(PACKAGES))

for (const { path, versionFlag, version, filter } of [
  { path: '/usr/sbin/haproxy', versionFlag: '-v', version: 'HAProxy version 3.0', filter: 'integration/ingress/' },
  { path: '/usr/bin/restic', versionFlag: 'version', version: 'restic 0.18', filter: 'cli/volume-backups' },
])
  test(`the tests in ${filter} pass with ${version}`, async () => {
    assert.match((await runWith(path, [path, versionFlag])).stdout, version)
    const { code, stdout, stderr } = await runWith(path, [
      'node_modules/.bin/tsx',
      'test/run.ts',
      'integration',
      filter,
    ])
    assert.is(code, 0, `${stdout}${stderr}`)
    assert.match(stdout, /\n\d+ passed, 0 failed\n$/)
  })

test.run()
