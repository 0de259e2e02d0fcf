// deadline: 600 s
/** `flotilla volume check` and scheduled restore tests on a fleet. */
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { BackupPolicy, BackupRepository, RestoreTest } from '../../../crds/index.ts'
import { BACKGROUND_PROPERTIES } from '../../../lib/os/background.ts'
import { startReceiver } from '../../support/network/receiver.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { type BackupLab, DATA_REQUIREMENTS, otherMachine, SLOW, startBackupLab } from './lab.ts'

const test = suiteOf('restore tests', { needs: DATA_REQUIREMENTS })
const SCRATCH = '/var/lib/flotilla/agent/restore-tests'
let fleet: BackupLab

test.before(async () => {
  fleet = await startBackupLab()
})
test.after(() => fleet?.[Symbol.asyncDispose]())

const shell = (script: string) => ['/usr/bin/bash', '-ec', `export PATH=/usr/bin; ${script}`]
const eventually = <T>(what: string, condition: () => T) => until(condition, { what, ...SLOW })
const listTests = async (namespace: string) => (await fleet.admin.list(RestoreTest, { namespace })).items
const pass = (volume: string, script: string) => fleet.run(`volume check ${volume} --`, ...shell(script))
/** Unlike `fleet.on`, works after a restart of the agent. */
const exec = (machine: string, script: string) => fleet.run(`exec ${machine} -- sh -c`, script)
const findLeftovers = (machine: string) =>
  exec(
    machine,
    `ls ${SCRATCH}; docker ps -aqf label=flotilla.dev/restore-test; systemctl list-units -q 'flotilla-restore-*'`,
  )

async function fail(volume: string, reason: RegExp, script?: string) {
  const result = await fleet.attempt(`volume check ${volume} --`, ...(script ? shell(script) : []))
  assert.is.not(result.code, 0, result.stdout)
  assert.match(result.stderr, reason, result.stdout + result.stderr)
  return result
}

/** Each claim has the file `note`. */
async function startBackedUp(namespace: string, claims = ['data']) {
  const app = await fleet.startApplication(namespace, claims)
  for (const claim of claims) await app.inVolume(`echo saved-${claim} >note`, claim)
  await fleet.backUp(`pvc/${namespace}/data`)
  return app
}

test('the command gets copies of the whole set, no network, and no access to the live data', async () => {
  const app = await startBackedUp('isolated', ['data', 'wal'])
  await app.inVolume('echo live >note')
  const output = await pass(
    'pvc/isolated/data',
    'cat /data/note /wal/note; rm /data/note; echo routes: $(tail -n +2 /proc/net/route); ls /sys/class/net',
  )
  assert.match(output, 'saved-data\nsaved-wal\nroutes:\nlo\n', output)
  assert.is(await app.exec('cat /data/note'), 'live')
  assert.is(await findLeftovers(app.machine), '')
  assert.match(await fleet.run('why pvc/isolated/wal'), 'a restore test last succeeded')
})

test('a backup and a restore test run in the background slice, and one that is killed fails and is removed', async () => {
  await fleet.apply({
    'greedy.service': { service: ['ExecStart=/bin/sleep infinity', 'StateDirectory=greedy', 'MemoryMax=32M'] },
  })
  const [machine = ''] = await fleet.activeOn('greedy.service')
  await fleet.on(machine, 'echo saved >/var/lib/greedy/note')
  const killRestic = `until pid=$(pgrep -f '^restic.* (backup|restore [0-9a-f]+) '); do sleep 0.05; done
    cat /proc/$pid/oom_score_adj /proc/$pid/cgroup; kill -KILL $pid`
  const expectKilled = async (command: string) => {
    const [result, facts] = await Promise.all([fleet.attempt(command), fleet.on(machine, killRestic)])
    assert.match(facts, /^1000\n[\s\S]*flotilla-background\.slice/)
    assert.match(result.stderr, 'restic was killed', result.stdout + result.stderr)
  }
  await expectKilled('volume backup unit/greedy.service')
  await fleet.backUp('unit/greedy.service')
  await expectKilled('volume check unit/greedy.service')
  const leak = 'cat /proc/self/cgroup; exec tail /dev/zero'
  const { stdout } = await fail('unit/greedy.service', /exited with code/, leak)
  assert.match(stdout, /flotilla-background\.slice[\s\S]*lack of memory/, stdout)
  assert.is(await findLeftovers(machine), '')
})

for (const daemon of ['server', 'controllers'])
  test(`the sandbox of the ${daemon} can run a program in the background slice, as the first to be killed`, async () => {
    const file = readFileSync(
      join(import.meta.dirname, `../../../bin/install/files/flotilla-${daemon}.service`),
      'utf8',
    )
    const sandbox = file.slice(file.indexOf('CapabilityBoundingSet=')).match(/^(?!WantedBy)\w+=.*/gm) ?? []
    const toOptions = (properties: readonly string[]) => properties.map((line) => `-p '${line}'`).join(' ')
    const report = "sh -c 'echo 1000 >/proc/self/oom_score_adj && cat /proc/self/cgroup'"
    const scope = `systemd-run --scope --quiet ${toOptions(BACKGROUND_PROPERTIES)} ${report}`
    const output = await fleet.on('m1', `systemd-run --quiet --pipe --wait ${toOptions(sandbox)} ${scope} </dev/null`)
    assert.match(output, 'flotilla-background.slice')
  })

test('a set is tested once on schedule, and a failure is reported and sent until a test succeeds', async () => {
  const receiver = await startReceiver()
  try {
    await receiver.addTo(fleet.product, 'hook', '--after', '0s')
    const app = await startBackedUp('scheduled', ['data', 'wal'])
    const restoreTest = { schedule: '0 0 1 1 *', command: shell('test -e /data/repaired') }
    const spec = { claims: { namespaces: ['scheduled'] }, suspend: true, restoreTest }
    await fleet.admin.create(BackupPolicy, { metadata: { name: 'scheduled' }, spec })
    const sent = () => receiver.about('persistentvolumeclaim/scheduled/data')
    await eventually('the notification', () => sent().length > 0)
    assert.match((await fleet.attempt('status')).stdout, /scheduled\/data.*restore test/)
    assert.match((await fleet.attempt('why pvc/scheduled/wal')).stdout, 'exited with code 1')
    assert.not.match(await fleet.run('why statefulset/scheduled/app'), 'failed')
    assert.is((await listTests('scheduled')).length, 1)

    await app.inVolume('touch repaired')
    await fleet.backUp('pvc/scheduled/data')
    assert.match(await fleet.run('volume check pvc/scheduled/wal'), 'the command succeeded')
    await eventually('the resolution', () => sent().includes('resolved'))
  } finally {
    await receiver.close()
  }
})

test('a workload without pods is tested with its Secrets, if admission accepts its template', async () => {
  const { machine } = await startBackedUp('stopped')
  const kubectl = (line: string) => fleet.kubectl('-n', 'stopped', ...line.split(' '))
  await kubectl('scale statefulset/app --replicas=0')
  await kubectl('create secret generic login --from-literal=WORD=sesame')
  await kubectl('set env statefulset/app --from=secret/login')
  await eventually('the pod is gone', async () => !(await kubectl('get pods -o name')))
  assert.match(
    await pass(`pvc/stopped/data --machine ${otherMachine(machine)}`, 'echo $WORD $(cat /data/note)'),
    'sesame saved-data',
  )
  await kubectl('label namespace stopped pod-security.kubernetes.io/enforce=baseline')
  await fail('pvc/stopped/data', /violates PodSecurity/, 'true')

  await kubectl('delete statefulset/app pvc/data')
  await fail('pvc/stopped/data', /no pod or workload mounts the claim/, 'true')
  assert.match(await fleet.run('volume check pvc/stopped/data'), 'no command was run')
})

test('a dump is the file "dump", and a read-only repository can be tested', async () => {
  const spec = { claims: { namespaces: ['dumped'] }, suspend: true, dump: { command: shell('echo rows') } }
  await fleet.admin.create(BackupPolicy, { metadata: { name: 'dumped' }, spec })
  await startBackedUp('dumped')
  const setReadOnly = (readOnly: boolean) =>
    fleet.admin.patch(BackupRepository, 'default', { type: 'merge', body: { spec: { readOnly } } })
  await setReadOnly(true)
  assert.match(await pass('pvc/dumped/data', 'cat /data/dump').finally(() => setReadOnly(false)), /^rows\n/)
})

for (const [name, user] of Object.entries({ root: 'User=root', daemon: 'User=daemon', dynamic: 'DynamicUser=yes' })) {
  test(`the command of a Unit with ${user} has its user and environment, and cannot reach the service`, async () => {
    const unit = `${name}-notes.service`
    const state = `/var/lib/${name}`
    const service = ['ExecStart=/bin/sleep infinity', user, `StateDirectory=${name}`, 'Environment="WORDS=a $b %p"']
    await fleet.apply({ [unit]: { service } })
    const [machine = ''] = await fleet.activeOn(unit)
    const pid = await fleet.mainPid(unit, machine)
    await fleet.on(machine, `echo saved >${state}/note`)
    await fleet.backUp(`unit/${unit}`)
    const uid = await fleet.on(machine, `echo live >${state}/note; stat -Lc %u ${state}`)
    const output = await pass(
      `unit/${unit}`,
      `echo $(id -u) $WORDS $(cat ${state}/note) $(tail -n +2 /proc/net/route); rm $STATE_DIRECTORY/note
      for path in /proc/${pid} /var/lib/flotilla /run/dbus; do test ! -e $path; done; test ! -w /etc`,
    )
    assert.match(output, `${uid} a $b ${name}-notes saved\n`, output)
    if (name === 'root') await fail(`unit/${unit} --timeout 1s`, /timed out/, 'sleep 999')
    if (name === 'daemon') await fail(`unit/${unit}`, /exited with code 3/, 'exit 3')
    assert.equal([await fleet.on(machine, `cat ${state}/note`), await findLeftovers(machine)], ['live', ''])
  })
}

test('a test fails if its disk is too small or fills up, and if the backup is damaged', async () => {
  const app = await fleet.startApplication('damaged')
  await app.inVolume('head -c 3M /dev/urandom >blob')
  await fleet.backUp('pvc/damaged/data')
  await fleet.on(app.machine, `mkdir -p ${SCRATCH}; mount -t tmpfs -o size=3M tmpfs ${SCRATCH}`)
  try {
    await fail('pvc/damaged/data', /the copy needs 3.* has room for 2/)
    await fleet.on(app.machine, `mount -o remount,size=20M ${SCRATCH}`)
    await fail('pvc/damaged/data', /almost full/, 'head -c 15M /dev/zero >/data/more; sleep 999')
  } finally {
    await fleet.on(app.machine, `umount -l ${SCRATCH}`)
  }

  const packs = join(fleet.repositoryDirectory, 'data')
  for (const name of readdirSync(packs, { recursive: true, encoding: 'utf8' })) {
    const path = join(packs, name)
    if (statSync(path).size > 500_000) writeFileSync(path, readFileSync(path).fill(0, 200_000, 200_100))
  }
  await fail('pvc/damaged/data', /blob/)
  assert.is(await findLeftovers(app.machine), '')
})

// Last, because the crash closes the shell behind `fleet.on`.
test('the copy is removed after a failure, a timeout, a cancellation and a crash of the agent', async () => {
  const { machine } = await startBackedUp('ends')
  const failed = await fail('pvc/ends/data', /exited with code 7/, 'seq 9000; exit 7')
  assert.equal([failed.code, failed.stdout.slice(-5), await findLeftovers(machine)], [7, '9000\n', ''])
  const slow = await fail('pvc/ends/data --timeout 2s', /timed out after 2 s/, 'echo started; sleep 999')
  assert.equal([slow.stdout, await findLeftovers(machine)], ['started\n', ''])

  const findMarks = () => exec(machine, `find ${SCRATCH} -name 'mark.*' 2>/dev/null || true`)
  const canceled = fail('pvc/ends/data', /was canceled/, 'mktemp /data/mark.XXXXXX; sleep 999')
  const first = await eventually('the command runs', findMarks)
  await fleet.attempt(`exec ${machine} -- systemctl kill --kill-who=main -s KILL flotilla-agent`)
  await eventually('the test starts over', async () => {
    const marks = await findMarks()
    return marks !== '' && !marks.includes(first)
  })
  await fleet.kubectl('delete', 'restoretests', '--all', '-n', 'ends')
  await canceled
  await eventually('the copy is removed', async () => (await findLeftovers(machine)) === '')
})

test.run()
