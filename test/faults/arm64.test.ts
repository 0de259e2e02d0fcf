// deadline: 600 s
/** Builds the arm64 package with Debian 13's Node.js, and runs its server and agent under qemu-user-static. */
import { readdirSync, symlinkSync } from 'node:fs'
import { join, resolve } from 'node:path'
import * as assert from 'uvu/assert'
import { Unit } from '../../crds/unit/unit.ts'
import { rootOf, unpack } from '../support/lab/debian-packages.ts'
import { runProcess, startProcess } from '../support/processes/process.ts'
import { startProduct } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { scenario } from '../support/scenario.ts'
import { tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'

const test = suiteOf('the arm64 package', { needs: ['dpkg'] })
const step = scenario(test)
const NODE = { name: 'nodejs-trixie-arm64', suite: 'trixie', architecture: 'arm64', packages: ['nodejs'] }
const QEMU = { name: 'qemu-user-static', packages: ['qemu-user-static'] }
const ARM_NODE = join(rootOf(NODE), 'usr/bin/node')
const timeoutMs = 240_000
let out: string

const shell = (script: string) =>
  runProcess(['bash', '-c', script], {
    cwd: resolve(import.meta.dirname, '../..'),
    env: { FAST: '1', OUT: out },
    timeoutMs,
  })

/** The command line of the unpacked program. QEMU's default CPU has pointer authentication, which is slow to emulate. */
function emulated(): string[] {
  const [root, lib] = [tempDir(), join(out, 'usr/lib/flotilla')]
  for (const path of ['usr', 'usr/lib']) symlinkSync(join(rootOf(NODE), path), join(root, path.replace('usr/', '')))
  const qemu = [join(rootOf(QEMU), 'usr/bin/qemu-aarch64-static'), '-cpu', 'cortex-a72', '-L', root]
  return [...qemu, join(lib, 'node'), join(lib, 'dist/flotilla.js')]
}

test.before(() => {
  out = tempDir()
  for (const packages of [NODE, QEMU]) unpack(packages)
})

test('a Node.js for another architecture is refused', async () => {
  const { code, stderr } = await shell(`npm run package -- --arch amd64 --node ${ARM_NODE}`)
  assert.match(stderr, 'is not an executable for amd64; pass a matching pair of --arch and --node')
  assert.is(code, 1)
})

step('the package has the addon for arm64, and depends on the library of its Node.js', async () => {
  const { code, stdout, stderr } = await shell(`npm run package -- --arch arm64 --node ${ARM_NODE} &&
cd "$OUT" && dpkg-deb --extract flotilla_*_arm64.deb . && dpkg-deb --field flotilla_*_arm64.deb`)
  assert.is(code, 0, stderr)
  assert.match(stdout, /^Architecture: arm64$[\s\S]*^Depends: .*libnode115/m)
  assert.equal(readdirSync(join(out, 'usr/lib/flotilla/prebuilds')), ['linux-arm64'])
})

step('an agent runs a unit, and the server keeps it across a restart', async () => {
  const env = { FLOTILLA_LEASE_DURATION: '2m' }
  const options = { program: emulated(), dataDir: tempDir(), env, timeoutMs, requestTimeoutMs: timeoutMs }
  await using server = await startProduct(['up', '--machines', '0', '--controllers', 'in-process'], options)
  const flags = ['--name', 'arm', '--driver', 'process', '--listen', '127.0.0.1:0', '--etcd-v2-listen', '']
  const argv = [...options.program, 'agent', '--kubeconfig', server.kubeconfig, '--data-dir', tempDir(), ...flags]
  await using agent = await startProcess(argv, { env })
  const spec = { content: '[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n' }
  const { metadata } = await server.admin.create(Unit, { metadata: { name: 'once.service' }, spec })
  const state = async () => (await server.admin.get(Unit, 'once.service')).status?.systemd?.activeState
  await until(async () => (await state()) === 'active', { what: 'the unit to run', timeoutMs })
  await agent.stop('SIGTERM', { timeoutMs })
  await server.stop()
  await using restarted = await startProduct(['server'], options)
  assert.is((await restarted.admin.get(Unit, 'once.service')).metadata.uid, metadata.uid)
})

test.run()
