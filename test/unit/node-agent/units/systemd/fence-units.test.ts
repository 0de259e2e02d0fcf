import { spawnSync } from 'node:child_process'
import { existsSync, writeFileSync } from 'node:fs'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { parseUnit } from '../../../../../crds/unit/unit-syntax.ts'
import { fenceTimes } from '../../../../../node-agent/units/driver.ts'
import { catchRefusal } from '../../../../../node-agent/units/systemd/bus.ts'
import {
  FENCE_DIR,
  fenceDropIn,
  fenceFiles,
  fenceUnsupportedReason,
  LEASE_FILE,
  SCRIPT_TEXT,
} from '../../../../../node-agent/units/systemd/fence-units.ts'
import { stopCompletely } from '../../../../../node-agent/units/systemd/jobs.ts'
import { tempDir } from '../../../../support/temp-dir.ts'

const test = suite('fence units and drop-ins')
const TIMES = fenceTimes(8_000)
const PLAIN = '[Service]\nExecStart=/bin/sleep 1\n'

/** The unit as systemd reads it, including the drop-in. */
function whole(content: string, name = 'web.service') {
  const dropIn = fenceDropIn({ name, content }, { uid: 'u1', token: '42' }, TIMES)
  return parseUnit({ content, dropIns: [dropIn] })
}

test('units stop within 7.2 s of an 8 s lease, and proportionally for other leases', () => {
  for (const leaseMs of [2_000, 8_000, 300_000]) {
    const { stopAfterMs, graceMs, accuracyMs } = fenceTimes(leaseMs)
    assert.is(stopAfterMs + graceMs + accuracyMs, leaseMs * 0.8875)
  }
})

test('an exclusive unit requires the lease unit and its gate unit, and stops with them', () => {
  const unit = whole(PLAIN)
  const both = 'flotilla-lease.target flotilla-claim@u1.target'
  for (const key of ['Requisite', 'PartOf', 'After']) assert.equal(unit.all('Unit', key), [both])
  assert.equal(unit.all('Service', 'Environment'), ['FLOTILLA_FENCING_TOKEN=42'])
})

test('no setting in the unit file lets a process survive fencing', () => {
  const unit = whole(`[Unit]\nRefuseManualStop=yes\n${PLAIN}KillMode=none\nSendSIGKILL=no\nFinalKillSignal=SIGQUIT
TimeoutStopSec=infinity\nTimeoutStopFailureMode=abort\nTimeoutAbortSec=1h\nExecStopPost=/bin/sleep 9\n`)
  const last = (key: string) => unit.last('Service', key)
  assert.equal(['KillMode', 'SendSIGKILL', 'FinalKillSignal', 'TimeoutStopSec', 'TimeoutAbortSec'].map(last), [
    'control-group',
    'yes',
    'SIGKILL',
    '1000ms',
    '1000ms',
  ])
  assert.is(last('TimeoutStopFailureMode'), 'kill')
  assert.equal([...unit.all('Service', 'ExecStop'), ...unit.all('Service', 'ExecStopPost')], [])
  assert.is(unit.last('Unit', 'RefuseManualStop'), 'no')
})

test('once the watchdog has seen the lease expire, no unit can restart, even one with its own root', () => {
  const root = tempDir()
  // The script sees only this directory, so it finds no unit to kill.
  const relocate = (text: string) => text.replaceAll(FENCE_DIR, '.').replaceAll(/\/(?:proc|run|sys)\//g, './')
  const inRoot = (path: string) => `${root}/${relocate(path)}`
  const canStart = (content: string) =>
    whole(content)
      .all('Unit', 'ConditionPathExists')
      .every((path) => existsSync(inRoot(path)))
  const units = [PLAIN, `${PLAIN}RootDirectory=/srv/web\n`]
  writeFileSync(inRoot('/proc/uptime'), '20.00 0.00\n')
  writeFileSync(inRoot(LEASE_FILE), '1000\n')
  assert.equal(units.map(canStart), [true, true])

  const script = `systemctl() { echo "$@"; }\n${relocate(SCRIPT_TEXT)}`
  const { stdout } = spawnSync('sh', ['-c', script, 'fence.sh', 'watch', '100'], { cwd: root, encoding: 'utf8' })
  assert.equal(units.map(canStart), [false, false])
  assert.is(stdout, 'stop --no-block flotilla-lease.target\n')
})

test('a unit whose process survives SIGKILL, as on a hung disk, does not count as stopped', async () => {
  const stop = (survives: boolean) => {
    let isKilled = false
    const bus = {
      manager: async (member: string) => {
        isKilled ||= member === 'KillUnit'
        return ['/job/1']
      },
      property: async () => undefined,
      jobResult: async () => (isKilled && !survives ? 'done' : ''),
    }
    return catchRefusal(stopCompletely(bus, 'web.service', TIMES.graceMs))
  }
  assert.is(await stop(false), undefined)
  assert.match((await stop(true)) ?? '', 'still running after SIGKILL')
})

test('KillMode=mixed is preserved', () => {
  assert.is(whole(`${PLAIN}KillMode=mixed\n`).last('Service', 'KillMode'), 'mixed')
})

const REFUSED: readonly (readonly [
  title: string,
  file: Parameters<typeof fenceUnsupportedReason>[0],
  why: RegExp | undefined,
])[] = [
  ['a plain service', { name: 'a.service', content: PLAIN }, undefined],
  ['a timer', { name: 'a.timer', content: '[Timer]\nOnCalendar=daily\n' }, undefined],
  ['a mount, which may be busy', { name: 'a.mount', content: '[Mount]\nWhat=/dev/x\n' }, /not supported for a mount/],
  ['a swap', { name: 'a.swap', content: '' }, /not supported for a swap/],
  ['a slice', { name: 'a.slice', content: '' }, /not supported for a slice/],
  ['commands at the stop', { name: 'a.service', content: `${PLAIN}ExecStop=/bin/true\n` }, /ExecStop=/],
  ['commands that were reset', { name: 'a.service', content: `${PLAIN}ExecStop=/bin/true\nExecStop=\n` }, undefined],
  [
    'commands after the stop in a drop-in',
    {
      name: 'a.service',
      content: PLAIN,
      dropIns: [{ name: 'x.conf', content: '[Service]\nExecStopPost=/bin/true\n' }],
    },
    /ExecStopPost=/,
  ],
  [
    'a drop-in that sorts after the fence drop-in',
    { name: 'a.service', content: PLAIN, dropIns: [{ name: 'zzz.conf', content: '' }] },
    /rename zzz.conf/,
  ],
]

for (const [title, file, why] of REFUSED)
  test(`${why === undefined ? 'can' : 'cannot'} be exclusive: ${title}`, () => {
    const refusal = fenceUnsupportedReason(file)
    if (why === undefined) assert.is(refusal, undefined)
    else assert.match(refusal ?? '', why)
  })

test('no fencing unit is started at boot', () => {
  for (const { name, content } of fenceFiles(TIMES)) assert.not.match(content, /\[Install\]/, name)
})

test.run()
