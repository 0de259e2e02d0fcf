/** A release from download to fallback, on a machine with real systemd, logind, RAUC and boot loader. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { type Lab, type Machine, openLab } from '../../bin/lab/index.ts'
import { openSigner } from '../../bin/os/host/bundle.ts'
import { exampleBundle } from '../../bin/os/host/example.ts'
import { withSlots } from '../../bin/up/slots.ts'
import type { UpdateEngine } from '../../node-agent/update/engine.ts'
import { openRaucEngine } from '../../node-agent/update/rauc/index.ts'
import { copyRelease } from '../support/lab/rauc-host.ts'
import { findLabResources } from '../support/lab/traces.ts'
import { suiteOf } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'

const BOOT_TIMEOUT_MS = 30_000
const LOGIND = ['org.freedesktop.login1', '/org/freedesktop/login1', 'org.freedesktop.login1.Manager']
const silent = () => undefined
const { signal } = new AbortController()
const dataDir = tempDir()
const directory = tempDir()
const test = suiteOf('releases on a machine', { needs: ['lab', 'rauc', 'loop devices'] })
let lab: Lab
let machine: Machine

test.before(async () => {
  lab = await openLab({ dataDir, log: { debug: silent, info: silent, warn: silent } })
  machine = await lab.create('m1', withSlots((await openSigner(directory)).authority))
  assert.is(await machine.waitRunning(BOOT_TIMEOUT_MS), 'running')
})
test.after(() => lab?.close())

const at = (path: string): string => join('/proc', String(machine.pid()), 'root', path)

async function engine(): Promise<UpdateEngine> {
  const found = await openRaucEngine({ root: at('/') })
  assert.ok(found, 'RAUC looks after the machine')
  return found
}

async function activate(version: string, diskWriteBytesPerSecond?: number): Promise<void> {
  const file = await copyRelease(at, await exampleBundle(directory, version), version)
  const rauc = await engine()
  await rauc.stage({ ...file, diskWriteBytesPerSecond }, silent, signal)
  await rauc.activate(2, signal)
}

test('a reboot through logind starts the staged release', async () => {
  await activate('2.0', 1_000_000)
  const { stdout } = await machine.exec(['systemctl', 'show', 'rauc.service', '--property=IOWriteBandwidthMax'])
  assert.match(stdout, / 1000000$/m)
  const ended = new Promise((resolve) => machine.onExit(resolve))
  await machine.exec(['busctl', 'call', ...LOGIND, 'Reboot', 'b', 'false'])
  assert.is(await ended, 'reboot')
  assert.is(await machine.waitRunning(BOOT_TIMEOUT_MS), 'running')
  assert.match(readFileSync(at('/etc/os-release'), 'utf8'), /^IMAGE_VERSION=2\.0$/m)
  await (await engine()).confirm(signal)
})

test('an unhealthy release is rolled back after its boot attempts', async () => {
  await activate('3.0')
  const seen: string[] = []
  for (let boot = 0; boot < 3; boot++) {
    await machine.kill()
    await machine.start()
    const word = await machine.waitRunning(BOOT_TIMEOUT_MS)
    seen.push(`${(await (await engine()).inspect(signal)).version} ${word}`)
  }
  assert.equal(seen, ['3.0 degraded', '3.0 degraded', '2.0 running'])
})

test('a closed lab leaves no loop device, mount or process', async () => {
  await lab.close()
  assert.equal(await findLabResources(dataDir), [])
})

test.run()
