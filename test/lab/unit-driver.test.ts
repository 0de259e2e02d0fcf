/** Tests the unit driver against real systemd instances. The suite is bundled and runs inside a machine. */

import { join, resolve } from 'node:path'
import { build } from 'esbuild'
import * as assert from 'uvu/assert'
import { type Lab, type Machine, openLab } from '../../bin/lab/index.ts'
import { listNodeBinds } from '../support/lab/node-binds.ts'
import { suiteOf } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'

const SUITE_TIMEOUT_MS = 120_000
const BOOT_TIMEOUT_MS = 15_000
const silent = () => undefined

const test = suiteOf('unit driver in a machine', { needs: ['lab'] })
let lab: Lab
let machine: Machine

test.before(async () => {
  const bundle = tempDir()
  await build({
    entryPoints: [resolve(import.meta.dirname, 'unit-driver-inside.ts')],
    outfile: join(bundle, 'inside.mjs'),
    bundle: true,
    format: 'esm',
    platform: 'node',
    external: ['x11'],
    banner: { js: "import { createRequire } from 'node:module'; const require = createRequire(import.meta.url);" },
    logLevel: 'error',
  })
  lab = await openLab({ dataDir: tempDir(), log: { debug: silent, info: silent, warn: silent } })
  machine = await lab.create('m1', {
    binds: [...listNodeBinds('/opt/flotilla/node'), { source: bundle, target: '/opt/suite' }],
  })
  await machine.waitRunning(BOOT_TIMEOUT_MS)
})

test.after(() => lab?.close({ removeData: true }))

async function runInside(mode: string): Promise<void> {
  const argv = ['env', 'XDG_RUNTIME_DIR=/run/user/0', '/opt/flotilla/node', '/opt/suite/inside.mjs', mode]
  const { code, stdout, stderr } = await machine.exec(argv, { timeoutMs: SUITE_TIMEOUT_MS })
  assert.is(code, 0, `inside the machine:\n${stdout}${stderr}`)
  assert.match(stdout, /Passed: +[1-9]/)
}

async function startUserManager(): Promise<void> {
  await machine.exec(['mkdir', '-p', '-m', '700', '/run/user/0'])
  const started = await machine.exec(['systemctl', 'start', 'user@0.service'])
  assert.is(started.code, 0, started.stderr)
  const hasBus = async () => (await machine.exec(['test', '-S', '/run/user/0/bus'])).code === 0
  await until(hasBus, { what: "the user's bus" })
}

test('the system manager meets the unit driver contract', () => runInside('system'))

test("a user manager meets the contract, over the user's bus and its private socket", async () => {
  await startUserManager()
  await runInside('user-bus')
  await runInside('user-private')
})

test.run()
