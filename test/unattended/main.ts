/** `npm run test:unattended`: healthy work must send no problem. Prints each process's memory as Events expire. */
import { setTimeout as delay } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import * as assert from 'uvu/assert'
import { Event, VolumeBackup } from '../../crds/index.ts'
import { type BackupLab, startBackupLab } from '../faults/data/lab.ts'
import { installPrograms, toManifest } from '../support/availability/workloads.ts'
import { type Receiver, startReceiver } from '../support/network/receiver.ts'
import { until } from '../support/until.ts'
import { sampleMemory } from './memory.ts'
import { buildBackgroundWork, buildServers, FAILING_UNIT, STEADY_MACHINE, TIMER_LOG } from './workloads.ts'

const MINUTE_MS = 60_000
const ROUND_MINUTES = 5
const REBOOTED_MACHINE = 'm3'
const SLOW = { timeoutMs: 300_000 }

const apply = (fleet: BackupLab, items: readonly object[]) => fleet.kubectl.given(toManifest(items), 'apply', '-f', '-')
const listProblems = (receiver: Receiver) => receiver.messages().filter(({ type }) => type === 'problem')

async function deploy(fleet: BackupLab, minutes: number) {
  for (const machine of fleet.machines) await installPrograms((script) => fleet.on(machine, script))
  await fleet.run(`cordon ${REBOOTED_MACHINE}`)
  await fleet.startApplication('database')
  await fleet.run(`uncordon ${REBOOTED_MACHINE}`)
  await apply(fleet, buildBackgroundWork((minutes - 3) * 60))
}

async function crashOnce(fleet: BackupLab) {
  await fleet.run('kill --signal SIGKILL worker.service')
}

async function reboot(fleet: BackupLab) {
  const readBootId = () => fleet.kubectl('get', 'node', REBOOTED_MACHINE, '-o', 'jsonpath={.status.nodeInfo.bootID}')
  const before = await readBootId()
  await fleet.run(`reboot ${REBOOTED_MACHINE}`)
  await until(async () => (await readBootId()) !== before, { what: 'the machine has rebooted', ...SLOW })
}

async function runRounds(fleet: BackupLab, receiver: Receiver, minutes: number) {
  const startMs = performance.now()
  const waitForMinute = (minute: number) => delay(Math.max(0, startMs + minute * MINUTE_MS - performance.now()))
  const samples = []
  for (let minute = 0; minute < minutes; minute += ROUND_MINUTES) {
    await apply(fleet, buildServers(String(minute)))
    if (minute === 0) {
      await waitForMinute(1)
      await crashOnce(fleet)
      await reboot(fleet)
    }
    await waitForMinute(minute + ROUND_MINUTES)
    const events = await fleet.admin.list(Event)
    const sample = { minute: minute + ROUND_MINUTES, Events: events.items.length, ...(await sampleMemory(fleet)) }
    samples.push(sample)
    console.log(JSON.stringify({ ...sample, problems: listProblems(receiver).map(({ text }) => text) }))
  }
  console.table(samples)
}

/** Silence proves nothing unless the work was done. */
async function assertWorkWasDone(fleet: BackupLab) {
  const read = (object: string, field: string) => fleet.kubectl('get', object, '-o', `jsonpath={.status.${field}}`)
  assert.is(await read('job/long', 'succeeded'), '1', `the long Job on ${STEADY_MACHINE}`)
  assert.ok(await read('cronjob/report', 'lastSuccessfulTime'), 'a run of the CronJob')
  assert.is(await read('deployment/pods', 'updatedReplicas'), '2')
  assert.is(await read('unit/units@.service', 'readyReplicas'), '2')
  await fleet.run(`exec unit/tick.timer -- test -s ${TIMER_LOG}`)
  const backups = await fleet.admin.list(VolumeBackup, { namespace: 'database' })
  assert.ok(
    backups.items.some(({ status }) => status?.phase === 'Completed'),
    'a completed backup',
  )
}

const { values } = parseArgs({ options: { minutes: { type: 'string', default: '75' } } })
const minutes = Number(values.minutes)
if (!(minutes > 0 && minutes % ROUND_MINUTES === 0)) throw new Error(`--minutes must be a multiple of ${ROUND_MINUTES}`)

await using receiver = await startReceiver()
await using fleet = await startBackupLab(3, ['--lease-duration', '60s', '--controllers', 'separate'])
await receiver.addTo(fleet.product, 'owner')
await deploy(fleet, minutes)
await runRounds(fleet, receiver, minutes)
await assertWorkWasDone(fleet)
assert.equal(listProblems(receiver), [])

await apply(fleet, [FAILING_UNIT])
await until(() => receiver.about('unit/failing.service').includes('problem'), {
  what: 'a real failure is sent',
  ...SLOW,
})
console.log(`no problem was sent in ${minutes} minutes, and a real failure was\n1 passed, 0 failed`)
