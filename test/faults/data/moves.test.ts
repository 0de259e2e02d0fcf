// deadline: 600 s
/** Moves of real databases and of Units' state, through the commands. */
import * as assert from 'uvu/assert'
import { Unit } from '../../../crds/index.ts'
import { isActive } from '../../support/lab/lab-fleet.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { type BackupLab, DATA_REQUIREMENTS, otherMachine, SLOW, startBackupLab } from './lab.ts'

const test = suiteOf('moves', { needs: [...DATA_REQUIREMENTS, 'postgresql', 'sqlite'] })
let fleet: BackupLab

test.before(async () => {
  fleet = await startBackupLab()
})
test.after.each(async () => void (await fleet.run('uncordon m1 m2')))
test.after(async () => fleet?.[Symbol.asyncDispose]())

/** The command runs between the first copy and the final pass. */
const onStop = (command: string) => `stop() { ${command}; exit; }; trap stop TERM; /usr/bin/sleep 10000 & wait`

function runningOn(name: string): Promise<string> {
  const check = async () => {
    const unit = await fleet.admin.get(Unit, name)
    return isActive(unit) && unit.status?.machineName
  }
  return until(check, { what: `${name} runs`, ...SLOW })
}

/** Starts `NAME.service`, which appends a line to `/var/lib/NAME/log` when it starts and when it stops. */
async function startLoggingUnit(name: string, settings = '', failover: Unit['spec']['failover'] = 'reschedule') {
  const append = (word: string) => `/bin/sh -c 'echo ${word} >>/var/lib/${name}/log'`
  const commands = `ExecStartPre=${append('start')}\nExecStart=/bin/sleep infinity\nExecStopPost=${append('stop')}`
  const content = `[Service]\nStateDirectory=${name}\n${commands}\n${settings}\n`
  await fleet.admin.create(Unit, { metadata: { name: `${name}.service` }, spec: { content, failover } })
  return {
    machine: await runningOn(`${name}.service`),
    readLog: async () => fleet.on(await runningOn(`${name}.service`), `xargs </var/lib/${name}/log`),
    [Symbol.asyncDispose]: async () => void (await fleet.kubectl('delete', 'unit', `${name}.service`)),
  }
}

async function startApplication(namespace: string, claims: readonly string[], script?: string) {
  const application = await fleet.startApplication(namespace, claims, script)
  const remove = async () => void (await fleet.kubectl('delete', '-n', namespace, 'statefulset,pvc', '--all'))
  return { ...application, [Symbol.asyncDispose]: remove }
}

test('a commit that turns the last byte of a SQLite file into zero arrives', async () => {
  const sql = (statement: string) => `/usr/bin/sqlite3 /data/db "${statement}"`
  await using app = await startApplication('sqlite', ['data'], onStop(sql('update stock set count = 512')))
  await app.exec(sql('pragma journal_mode = wal; create table stock (count); insert into stock values (700)'))
  await fleet.run(`volume move pvc/sqlite/data --to ${otherMachine(app.machine)}`)
  assert.is(await app.exec(sql('select count from stock')), '512')
})

test('rows that PostgreSQL deletes after the first copy stay deleted in an index-only scan', async () => {
  const environment = 'env PATH=$(echo /usr/lib/postgresql/*/bin) PGDATA=/data/pg PGHOST=/data PGDATABASE=postgres'
  const asOwner = `setpriv --reuid 70 ${environment}`
  const script = `export PATH=/usr/bin; mkdir -p /bin; ln -sf /usr/bin/bash /bin/sh; echo pg:x:70:0::/: >>/etc/passwd
[ -e /data/pg ] || ${asOwner} initdb --no-sync --auth=trust --wal-segsize=1
${asOwner} pg_ctl start -o '-k /data -c autovacuum=off -c enable_seqscan=off -c enable_bitmapscan=off'
${onStop(`${asOwner} psql -c 'delete from items where id > 5000'; ${asOwner} pg_ctl stop`)}`
  await using app = await startApplication('postgres', ['data'], script)
  const sql = (statement: string) => app.exec(`${asOwner} psql -qAtc "${statement}"`)
  await until(() => sql('select 1'), { what: 'PostgreSQL starts', ...SLOW })
  await sql('create table items (id int primary key); insert into items select generate_series(1, 20000)')
  await sql('vacuum items')
  await sql('checkpoint')
  await fleet.run(`volume move pvc/postgres/data --to ${otherMachine(app.machine)}`)
  assert.is(await until(() => sql('select count(*) from items'), { what: 'PostgreSQL restarts', ...SLOW }), '5000')
})

test('a copy that rsync has corrupted fails the move, and the pod returns to its data', async () => {
  await using app = await startApplication('corrupt', ['data'])
  await app.exec('echo good >/data/file')
  const target = otherMachine(app.machine)
  const wrapper = '#!/bin/bash\n/var/real-rsync "$@" && echo evil >"$_/file"'
  const install = `cp /usr/bin/rsync /var/real-rsync; echo '${wrapper}' >/var/rsync; chmod +x /var/rsync`
  await fleet.on(target, `${install}; mount --bind /var/rsync /usr/bin/rsync`)
  const { code, stderr } = await fleet.attempt(`volume move pvc/corrupt/data --to ${target}`)
  await fleet.on(target, 'umount /usr/bin/rsync')
  assert.is(code, 1)
  assert.match(stderr, 'the copy differs from the source: "./file" has different content')
  assert.is(await app.exec('cat /data/file'), 'good')
})

test('the claims of a workload that is scaled to zero move only together', async () => {
  await using app = await startApplication('zero', ['data', 'wal'])
  const target = otherMachine(app.machine)
  await fleet.kubectl('scale', '-n', 'zero', 'statefulset/app', '--replicas=0')
  await fleet.kubectl('delete', '-n', 'zero', 'pod/app-0', '--ignore-not-found')
  await fleet.run(`volume move pvc/zero/wal --to ${target}`)
  for (const claim of ['data', 'wal']) assert.is((await app.locate(claim)).machine, target)
  assert.not.match(await fleet.run(`drain ${target} --move-volumes`), 'only copy')
  for (const claim of ['data', 'wal']) assert.is((await app.locate(claim)).machine, app.machine)
})

test('drain --move-volumes moves the state of a Unit, also if it has no failover', async () => {
  await using unit = await startLoggingUnit('drained', '', 'none')
  assert.not.match(await fleet.run(`drain ${unit.machine} --move-volumes`), 'stays behind')
  assert.is(await runningOn('drained.service'), otherMachine(unit.machine))
  assert.is(await unit.readLog(), 'start stop start')
})

test('a Unit with DynamicUser= moves there and back, with a state directory that it has not created yet', async () => {
  await using unit = await startLoggingUnit('dynamic', 'DynamicUser=yes')
  const dropIns = [{ name: 'more.conf', content: '[Service]\nStateDirectory=absent\n' }]
  const patch = JSON.stringify({ spec: { desiredState: 'inactive', dropIns } })
  await fleet.kubectl('patch', 'unit/dynamic.service', '--type=merge', '-p', patch)
  await fleet.run(`volume move unit/dynamic.service --to ${otherMachine(unit.machine)}`)
  await fleet.run('start dynamic.service')
  assert.is(await unit.readLog(), 'start stop start')
  await fleet.run(`volume move unit/dynamic.service --to ${unit.machine}`)
  assert.is(await unit.readLog(), 'start stop start stop start')
})

test('a removal refuses state that cannot move, and a plain drain warns that it stays behind', async () => {
  await using unit = await startLoggingUnit('left')
  const other = otherMachine(unit.machine)
  await fleet.run(`cordon ${other}`)
  const removal = await fleet.attempt(`machine remove ${unit.machine} --move-volumes`)
  assert.is(removal.code, 1)
  assert.match(removal.stderr, 'unit/left.service was not moved')
  await fleet.run(`uncordon ${other}`)
  assert.match(await fleet.run('why unit/left.service'), 'its state (/var/lib/left) stays behind')
  assert.match(await fleet.run(`drain ${unit.machine}`), /stays behind on m\d.*unit\/left.service/)
  assert.is(await fleet.on(unit.machine, 'xargs </var/lib/left/log'), 'start stop')
})

test.run()
