// deadline: 400 s
/** The agent starts a Unit only on its current copy, and each way out of a wait works. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { DataCopy, type Unit } from '../../../crds/index.ts'
import { activeReason, isActive } from '../../support/lab/lab-fleet.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until, untilMatches } from '../../support/until.ts'
import { type BackupLab, DATA_REQUIREMENTS, otherMachine, startBackupLab } from './lab.ts'

const test = suiteOf('the state of Units', { needs: DATA_REQUIREMENTS })
const timeoutMs = 20_000
const PINNED = { failover: 'none' } as const
let fleet: BackupLab

test.before(async () => {
  fleet = await startBackupLab()
})
test.after(() => fleet?.[Symbol.asyncDispose]())

function apply(name: string, spec: Partial<Unit['spec']>, lines: readonly string[] = []) {
  const service = [`StateDirectory=${name}`, 'ExecStart=/bin/sleep infinity', ...lines]
  return fleet.apply({ [`${name}.service`]: { service, spec } })
}

async function awaitMachine(name: string) {
  return (await fleet.waitForUnit(`${name}.service`, isActive, timeoutMs)).spec.machineName ?? ''
}

/** Starts the unit and writes its file. Resolves with its machine. */
async function start(name: string, spec: Partial<Unit['spec']>, lines: readonly string[] = []) {
  await apply(name, spec, lines)
  const machine = await awaitMachine(name)
  await fleet.on(machine, `echo rows >/var/lib/${name}/orders`)
  return machine
}

const readFiles = async (name: string) => fleet.on(await awaitMachine(name), `ls /var/lib/${name}/`)

async function unload(name: string) {
  await fleet.setDesiredState('inactive', `${name}.service`)
  await fleet.waitForUnit(`${name}.service`, ({ status }) => !status?.machineName, timeoutMs)
}

async function expectWait(name: string) {
  await fleet.setDesiredState('launched', `${name}.service`)
  await fleet.waitForUnit(`${name}.service`, (unit) => activeReason(unit) === 'StateMissing', timeoutMs)
}

async function expectFailure(command: string, remedy: string): Promise<void> {
  const { code, stderr } = await fleet.attempt(`${command} --timeout 20s`)
  assert.is(code, 1, stderr)
  assert.match(stderr, remedy)
  assert.not.match(stderr, 'timed out')
}

/** Returns the path of a file that would leave the Unit unchanged. */
async function saveManifest(name: string): Promise<string> {
  const path = join(tempDir(), 'unit.yaml')
  writeFileSync(path, await fleet.kubectl('apply', 'view-last-applied', `unit/${name}.service`))
  return path
}

async function listCopies(name: string) {
  return (await fleet.admin.list(DataCopy, { fieldSelector: `spec.owner.name=${name}.service` })).items
}

function awaitReasons(name: string, reasons: string) {
  const hasReasons = async () => {
    const found = (await listCopies(name)).map(({ status }) => status?.reason ?? status?.role)
    assert.is(found.sort().join(), reasons)
    return true
  }
  return until(hasReasons, { what: `the copies of ${name}`, timeoutMs })
}

function awaitGuard(name: string, machine: string) {
  const isLoaded = async () => (await fleet.on(machine, `systemctl show -p ExecCondition ${name}`)).includes('stat')
  return until(isLoaded, { what: `the state guard of ${name}`, timeoutMs })
}

test('Restart= keeps retrying a stateful Unit whose working directory is missing', async () => {
  await fleet.on('m1', 'mkdir /run/late')
  const lines = ['Restart=always', 'RestartSec=3', 'WorkingDirectory=/run/late']
  await start('late', { ...PINNED, machineName: 'm1' }, lines)
  await awaitGuard('late', 'm1')
  await fleet.on('m1', 'rmdir /run/late && systemctl kill --kill-who=main late')
  const isRetrying = async () => (await fleet.on('m1', 'systemctl show -P ExecMainStatus late')) === '200'
  await until(isRetrying, { what: "the unit's own failure", timeoutMs })
  await fleet.on('m1', 'mkdir /run/late')
  assert.is(await readFiles('late'), 'orders')
  await awaitGuard('late', 'm1')
})

test('systemd does not restart Units without their state, and they start when it returns', async () => {
  await fleet.on('m1', 'mkdir /run/bare /var/lib/bare; touch /var/lib/bare/stale; mount --bind /run/bare /var/lib/bare')
  const cases = [
    { name: 'gone', lines: [], lose: 'mv gone gone.away', recover: 'mv -T gone.away gone' },
    // The agent may be reading the directory.
    { name: 'bare', lines: [], lose: 'umount --lazy bare', recover: 'mount --bind /run/bare bare' },
    {
      name: 'hook',
      lines: ['ExecStopPost=/bin/true', 'DynamicUser=yes'],
      lose: 'mv private/hook hook.away',
      recover: 'mv -T hook.away private/hook',
    },
  ]
  const runs = cases.map(async ({ name, lines, lose, recover }) => {
    const logStart = `ExecStartPre=/bin/sh -c 'echo start >>/var/lib/${name}/starts'`
    await start(name, { ...PINNED, machineName: 'm1' }, ['Restart=always', logStart, ...lines])
    await awaitGuard(name, 'm1')
    await fleet.on('m1', `cd /var/lib && ${lose} && systemctl kill --kill-who=main ${name}`)
    await expectWait(name)
    await fleet.on('m1', `systemctl restart ${name} && test ! -e /var/lib/${name}/starts`)
    await fleet.on('m1', `cd /var/lib && ${recover}`)
    assert.is(await fleet.on(await awaitMachine(name), `cat /var/lib/${name}/starts`), 'start\nstart')
    await awaitReasons(name, 'Current')
    // An application may empty its own directory.
    await fleet.on('m1', `rm /var/lib/${name}/* && systemctl restart ${name} && test -e /var/lib/${name}/starts`)
    await unload(name)
  })
  await Promise.all(runs)
})

test('a Unit waits for its disk, and starts when the disk is mounted', async () => {
  await fleet.on('m1', 'mkdir -p /run/disk /var/lib/disk; mount --bind /run/disk /var/lib/disk')
  await start('disk', { ...PINNED, machineName: 'm1' })
  await unload('disk')
  await fleet.on('m1', 'umount --lazy /var/lib/disk; touch /var/lib/disk/stale')
  await expectWait('disk')
  await fleet.on('m1', 'mount --bind /run/disk /var/lib/disk')
  await fleet.run('start disk')
  assert.is(await readFiles('disk'), 'orders')
  await awaitReasons('disk', 'Current')
})

test('a Unit whose directory was deleted is neither restarted nor moved, and starts empty after a reset', async () => {
  const machine = await start('erased', PINNED)
  await fleet.on(machine, 'rm -r /var/lib/erased')
  assert.is((await fleet.attempt('restart erased.service')).code, 1)
  assert.is((await fleet.attempt(`volume move unit/erased.service --to ${otherMachine(machine)}`)).code, 1)
  const readWarning = async () => (await fleet.attempt('start erased')).stderr
  await untilMatches(readWarning, /its state is missing/, { timeoutMs })
  const applied = await fleet.attempt(`apply -f ${await saveManifest('erased')} --wait --timeout 2s`)
  assert.is(applied.code, 1)
  assert.match(applied.stderr, 'volume reset unit/erased.service')
  await unload('erased')
  for (const verb of ['load', 'start', 'start'])
    await expectFailure(`${verb} erased`, 'volume reset unit/erased.service')
  assert.is(await fleet.on(machine, 'find /var/lib -maxdepth 1 -name "erased*"'), '')
  await fleet.run('volume reset unit/erased.service')
  await fleet.run('start erased')
  assert.is(await readFiles('erased'), '')
})

test('the start and the restart of a set fail if the directory of a stopped instance was deleted', async () => {
  const service = ['StateDirectory=shard-%i', 'ExecStart=/bin/sleep infinity']
  await fleet.apply({ 'shard@.service': { service, spec: { ...PINNED, replicas: 2 } } })
  await fleet.run('start shard@.service')
  const machine = await awaitMachine('shard@2')
  await awaitGuard('shard@2', machine)
  await fleet.run('stop shard@.service')
  await fleet.on(machine, 'rm -r /var/lib/shard-2')
  for (const verb of ['start', 'restart'])
    await expectFailure(`${verb} shard@.service`, 'volume reset unit/shard@2.service')
})

test('a recreated Unit returns to its state, also if it is bound to another machine', async () => {
  const machine = await start('again', PINNED)
  await fleet.kubectl('delete', 'unit/again.service')
  await awaitReasons('again', 'OwnerDeleted')
  await apply('again', { ...PINNED, machineName: otherMachine(machine) })
  assert.is(await readFiles('again'), 'orders')
  await awaitReasons('again', 'Current')
})

test('the state of a dynamic user survives a reset, a revert and a move while it is unloaded', async () => {
  const machine = await start('dynamic', PINNED, ['DynamicUser=yes'])
  await fleet.run('volume reset unit/dynamic.service')
  assert.is(await readFiles('dynamic'), '')
  assert.is((await fleet.attempt('volume discard unit/dynamic.service')).code, 1)
  await fleet.run('volume revert unit/dynamic.service')
  await unload('dynamic')
  await fleet.run(`volume move unit/dynamic.service --to ${otherMachine(machine)}`)
  await fleet.setDesiredState('launched', 'dynamic.service')
  assert.is(await readFiles('dynamic'), 'orders')
  await fleet.run('volume discard unit/dynamic.service')
  await awaitReasons('dynamic', 'Current')
  assert.is(await fleet.on(machine, 'find /var/lib/private -name "dynamic*"'), '')
})

test('state that was left on a drained machine is copied to its Unit, unless it is disposable', async () => {
  const machine = await start('drained', {})
  await start('cache', { disposableState: true, machineName: machine })
  try {
    await fleet.attempt(`drain ${machine} --timeout 30s`)
    await awaitReasons('drained', 'Current,LeftBehind')
    await fleet.run('volume revert unit/drained.service')
    assert.is(await awaitMachine('drained'), otherMachine(machine))
    assert.is(await readFiles('drained'), 'orders')
    await awaitReasons('drained', 'Current,Moved,Replaced')
    assert.is(await readFiles('cache'), '')
    await awaitReasons('cache', '')
  } finally {
    await fleet.run(`uncordon ${machine}`)
  }
})

test("discarding a deleted Unit's copy leaves a directory that another Unit uses", async () => {
  const machineName = await start('shared', PINNED)
  await start('worker', { ...PINNED, machineName }, ['StateDirectory=shared'])
  await fleet.kubectl('delete', 'unit/worker.service')
  await awaitReasons('worker', 'OwnerDeleted')
  const [copy] = await listCopies('worker')
  await fleet.run(`volume discard unit/worker.service --copy ${copy?.metadata.name}`)
  assert.is(await fleet.on(machineName, 'find /var/lib -maxdepth 1 -name "worker*"'), '')
  assert.is(await readFiles('shared'), 'orders')
})

test('a restore can name another machine, and the replaced state can be brought back', async () => {
  const machine = await start('elsewhere', PINNED)
  await fleet.backUp('unit/elsewhere.service')
  await fleet.on(machine, 'touch /var/lib/elsewhere/later')
  await fleet.run(`volume restore unit/elsewhere.service --to ${otherMachine(machine)}`)
  assert.is(await awaitMachine('elsewhere'), otherMachine(machine))
  assert.is(await readFiles('elsewhere'), 'orders')
  assert.is((await fleet.attempt('volume discard unit/elsewhere.service')).code, 1)
  await fleet.run('volume revert unit/elsewhere.service')
  assert.is(await readFiles('elsewhere'), 'later\norders')
})

test('one surviving directory does not start a Unit, and files that are copied back are no problem', async () => {
  const machine = await start('halves', PINNED, ['StateDirectory=halves-log'])
  await unload('halves')
  await fleet.on(machine, 'touch /var/lib/halves-log/entry; mv /var/lib/halves /var/halves')
  await expectWait('halves')
  await fleet.on(machine, 'cp -a /var/halves /var/lib/halves')
  assert.is(await readFiles('halves'), 'orders')
  await awaitReasons('halves', 'Current')
})

test('the directory of an earlier StateDirectory= is left behind until the Unit names it again', async () => {
  await start('renamed', PINNED)
  await apply('renamed', PINNED, ['StateDirectory=', 'StateDirectory=renamed-2'])
  await awaitReasons('renamed', 'Current,LeftBehind')
  assert.match(await fleet.why('renamed.service'), 'no longer names /var/lib/renamed')
  assert.match((await fleet.attempt('volume revert unit/renamed.service')).stderr, 'set StateDirectory=renamed')
  await apply('renamed', PINNED)
  await awaitReasons('renamed', 'Current')
  assert.is(await readFiles('renamed'), 'orders')
})

test('one of two directories is left behind only while the Unit does not name it', async () => {
  const machine = await start('pair', PINNED, ['StateDirectory=pair-log'])
  await fleet.on(machine, 'touch /var/lib/pair-log/entry')
  await apply('pair', PINNED)
  await awaitReasons('pair', 'Current,LeftBehind')
  await apply('pair', PINNED, ['StateDirectory=pair-log'])
  await awaitReasons('pair', 'Current')
  assert.is(await fleet.on(machine, 'ls /var/lib/pair-log'), 'entry')
})

test("a Unit returns to its state without touching the directory of a neighbor's that has the same name", async () => {
  await start('twin', { machineName: 'm1' })
  await apply('neighbor', { machineName: 'm2' }, ['StateDirectory=', 'StateDirectory=twin'])
  await fleet.on(await awaitMachine('neighbor'), 'touch /var/lib/twin/neighbor')
  await apply('twin', { machineName: 'm2' })
  await awaitReasons('twin', 'Current,LeftBehind')
  await fleet.run('volume revert unit/twin.service')
  await fleet.run('volume discard unit/twin.service')
  assert.is(await readFiles('twin'), 'orders')
  assert.is(await fleet.on('m2', 'ls /var/lib/twin'), 'neighbor')
})

test('state on a second disk is moved and restored there', async () => {
  for (const machine of fleet.machines)
    await fleet.on(machine, 'mkdir /var/lib/data; mount -t tmpfs disk /var/lib/data')
  await apply('second', { ...PINNED, machineName: 'm1' }, ['StateDirectory=', 'StateDirectory=data/second'])
  await fleet.on(await awaitMachine('second'), 'echo old >/var/lib/data/second/orders')
  await fleet.backUp('unit/second.service')
  await fleet.on('m1', 'echo new >/var/lib/data/second/orders')
  await fleet.run('volume move unit/second.service --to m2')
  assert.is(await fleet.on('m2', 'cat /var/lib/data/second/orders'), 'new')
  await fleet.run('volume restore unit/second.service')
  assert.is(await fleet.on('m2', 'cat /var/lib/data/second/orders'), 'old')
  const isClean = async () => !(await fleet.on('m2', 'ls -A /var/lib/data')).includes('.flotilla-restore')
  await until(isClean, { what: 'the removal of the staging directories' })
})

test.run()
