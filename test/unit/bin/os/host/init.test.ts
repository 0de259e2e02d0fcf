import { existsSync, mkdirSync, readFileSync, readlinkSync, utimesSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import * as assert from 'uvu/assert'
import { bootUnits } from '../../../../../bin/os/host/boot-units.ts'
import { hostFiles, initHost } from '../../../../../bin/os/host/init.ts'
import { run, runOrThrow } from '../../../../../lib/os/command.ts'
import { CONFIRMED_FILE, HEARTBEAT_FILE } from '../../../../../node-agent/update/trial-files.ts'
import { suiteOf } from '../../../../support/requirements.ts'
import { tempDir } from '../../../../support/temp-dir.ts'

const test = suiteOf('update init', { needs: [] })

async function init(dir: string): Promise<string[]> {
  const output: string[] = []
  await initHost({ dir, compatible: 'edge' }, async (text) => void output.push(text))
  return output
}

function put(dir: string, path: string, text: string): void {
  mkdirSync(dirname(join(dir, path)), { recursive: true })
  writeFileSync(join(dir, path), text)
}

test('init writes missing files, and keeps and reports edited ones', async () => {
  const dir = tempDir()
  put(dir, 'etc/rauc/system.conf', 'my own')
  const output = await init(dir)
  assert.ok(output[0]?.endsWith('/etc/rauc/system.conf kept, but differs from the default'), output[0])
  assert.match(output.at(-1) ?? '', 'Edited files were kept')
  assert.is(readFileSync(join(dir, 'etc/rauc/system.conf'), 'utf8'), 'my own')
  assert.is(
    readlinkSync(join(dir, 'etc/systemd/system/sysinit.target.wants/flotilla-trial.timer')),
    '../flotilla-trial.timer',
  )
  assert.equal(
    (await init(dir)).slice(1, -1).filter((line) => !line.endsWith(' unchanged')),
    [],
  )
})

test('init repairs the files of 0.1.0 and keeps their RAUC compatible string', async () => {
  const dir = tempDir()
  const fixture = join(import.meta.dirname, '../../../../fixtures/update-init-0.1.0.json')
  const earlier = JSON.parse(readFileSync(fixture, 'utf8')) as Record<string, string>
  for (const [path, text] of Object.entries(earlier)) put(dir, path, text)
  await initHost({ dir }, async () => {})
  const wanted = hostFiles('edge')
  for (const path of new Set([...wanted.keys(), ...Object.keys(earlier)]))
    assert.is(existsSync(join(dir, path)) ? readFileSync(join(dir, path), 'utf8') : undefined, wanted.get(path), path)
})

/** Runs the commands of a unit below a temporary root, until they request a reboot, sleep or exit. */
async function reboots(unit: string, files: Readonly<Record<string, string>>, dir = tempDir()): Promise<boolean> {
  for (const [path, text] of Object.entries(files)) put(dir, path, text)
  const { content = '' } = bootUnits.find(({ name }) => name === unit) ?? {}
  const commands = [...content.matchAll(/^Exec\w+=\/bin\/sh -c '(.+)'$/gm)].map(([, command]) => `{ ${command}; }`)
  const script = commands
    .join(' && ')
    .replaceAll('$$', '$')
    .replaceAll(/ \/(proc|boot|run)\//g, ' ./$1/')
  const stubs = 'systemctl() { echo "$1"; }; sleep() { exit; }'
  return (await run('/bin/sh', ['-c', `${stubs}; ${script}`], { cwd: dir })).stdout === 'reboot\n'
}

const TRIAL = { 'proc/cmdline': 'ro rauc.slot=B flotilla.trial\n' }
const PLAIN = { 'proc/cmdline': 'ro rauc.slot=B quiet\n' }
const grubenv = (variables: string) => ({ 'boot/grubenv': variables.replaceAll(' ', '\n') })

for (const unit of ['flotilla-trial.service', 'flotilla-trial-abort.service'])
  test(`${unit} reboots during a trial boot, but never from a confirmed slot`, async () => {
    assert.ok(await reboots(unit, { ...TRIAL, ...grubenv('PROVEN=A') }))
    assert.ok(await reboots(unit, TRIAL), '/boot is not mounted')
    assert.ok(await reboots(unit, { ...PLAIN, ...grubenv('A_OK=1 B_OK=1 B_TRY=1') }), 'an edited menu')
    assert.not(await reboots(unit, { ...TRIAL, ...grubenv('PROVEN=B') }), 'confirmed since the boot')
    assert.not(await reboots(unit, { ...TRIAL, [CONFIRMED_FILE]: '' }), 'confirmed, and /boot is unmounted')
    assert.not(await reboots(unit, { ...PLAIN, ...grubenv('A_OK=1 B_OK=1 B_TRY=2 PROVEN=B') }))
    assert.not(await reboots(unit, { ...PLAIN, ...grubenv('A_OK=0 B_OK=1 B_TRY=1') }), 'there is no fallback')
    assert.not(await reboots(unit, PLAIN))
  })

test('a trial boot continues only while the agent evaluates it', async () => {
  const dir = tempDir()
  assert.not(await reboots('flotilla-trial.service', { ...TRIAL, [HEARTBEAT_FILE]: '' }, dir))
  utimesSync(join(dir, HEARTBEAT_FILE), 0, 0)
  assert.ok(await reboots('flotilla-trial.service', {}, dir))
})
test.run()

const tools = suiteOf('files of update init', { needs: ['rauc', 'systemd'] })

tools('the generated files are accepted by GRUB and systemd', async () => {
  const dir = tempDir()
  await init(dir)
  await runOrThrow('grub-script-check', [join(dir, 'boot/grub/custom.cfg')])
  const units = [...hostFiles('edge').keys()]
    .filter((path) => /\.(service|timer)$/.test(path))
    .map((path) => join(dir, path))
  assert.is(await runOrThrow('systemd-analyze', ['verify', '--man=no', ...units]), '')
})
tools.run()
