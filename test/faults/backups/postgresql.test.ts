// deadline: 1200 s
/**
 * PostgreSQL under continuous writes is backed up to SeaweedFS, loses its machine, and is restored on the other one. The
 * seed determines the write pattern and when the backup starts. FLOTILLA_TEST_SEEDS sets the number of seeds.
 */
import { readdirSync } from 'node:fs'
import * as assert from 'uvu/assert'
import { Event, Machine, Pod, StatefulSet } from '../../../crds/index.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { isReady } from '../../../lib/domain/workloads/pod-state.ts'
import { type Storage, startS3 } from '../../support/backups/backup-repository.ts'
import { FAULT_REQUIREMENTS, type LabFaults, labFaults } from '../../support/lab/lab-faults.ts'
import { importBusyboxScript } from '../../support/pods/import-busybox.ts'
import { runProcess, startProcess } from '../../support/processes/process.ts'
import { flotilla, type Product, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { removeTree } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('backups of PostgreSQL', {
  needs: [...FAULT_REQUIREMENTS, 'docker', 'restic', 'seaweedfs', 'postgresql'],
})
const step = scenario(test)
const SEEDS = Number(process.env.FLOTILLA_TEST_SEEDS ?? 10)
const IN_DEFAULT = { namespace: 'default' }
const SLOW = { timeoutMs: 120_000 }
let product: Product
let faults: LabFaults
let storage: Storage

const bin = () => `/usr/lib/postgresql/${readdirSync('/usr/lib/postgresql').sort().at(-1)}/bin`
const login = (host: string) => ['-h', host, '-U', 'postgres', '-d', 'postgres']

async function run(line: string): Promise<string> {
  const { code, stdout, stderr } = await flotilla(line.split(' '), { ...product, ...SLOW })
  assert.is(code, 0, `flotilla ${line}: ${stdout}${stderr}`)
  return stdout
}

async function sql(host: string, query: string): Promise<string> {
  const { code, stdout, stderr } = await runProcess([`${bin()}/psql`, ...login(host), '-qAtc', query], SLOW)
  assert.is(code, 0, stderr)
  return stdout.trim()
}

/** Waits until the database accepts queries on a machine other than `lost`. */
function findDatabase(lost?: string) {
  const find = async () => {
    const pod = await product.admin.get(Pod, 'db-0', IN_DEFAULT)
    const [machine = '', host = ''] = [pod.spec.nodeName, pod.status?.hostIP]
    if (machine === lost || !isReady(pod)) throw new Error(JSON.stringify(pod.status))
    await sql(host, 'select 1')
    return { machine, host, restarts: pod.status?.containerStatuses?.[0]?.restartCount }
  }
  return until(find, { what: 'PostgreSQL', ...SLOW })
}

/** Runs the host's PostgreSQL in a busybox container. Frequent checkpoints keep the data files changing. */
function database() {
  const script = `export PATH=${bin()}:/bin PGDATA=/data/pg
[ -d $PGDATA ] || { initdb -U postgres -A trust -k --wal-segsize=1 --no-sync && echo 'host all all all trust' >>$PGDATA/pg_hba.conf; }
exec postgres -h '*' -k /tmp -c shared_buffers=2MB -c min_wal_size=2MB -c max_wal_size=4MB -c jit=off`
  const mounts = { '/usr': '/usr', '/lib': '/usr/lib', '/lib64': '/usr/lib64', '/etc/passwd': '/etc/passwd' }
  const volumes = Object.values(mounts).map((path, at) => ({ name: `host-${at}`, hostPath: { path } }))
  const probe = { exec: { command: ['true'] }, periodSeconds: 1, timeoutSeconds: 20, failureThreshold: 1 }
  const container = {
    name: 'db',
    image: 'busybox:1',
    command: ['sh', '-c', script],
    securityContext: { runAsUser: 65_534 },
    readinessProbe: { ...probe, periodSeconds: 2 },
    volumeMounts: [
      ...Object.keys(mounts).map((mountPath, at) => ({ name: `host-${at}`, mountPath, readOnly: true })),
      { name: 'data', mountPath: '/data' },
      { name: 'tmp', mountPath: '/tmp' },
    ],
  }
  const labels = { app: 'db' }
  const spec = { hostNetwork: true, containers: [container], volumes: [...volumes, { name: 'tmp', emptyDir: {} }] }
  const claim = {
    metadata: { name: 'data' },
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
  }
  const template = { metadata: { labels }, spec }
  return {
    metadata: { name: 'db' },
    spec: { serviceName: 'db', selector: { matchLabels: labels }, template, volumeClaimTemplates: [claim] },
  }
}

test.before(async () => {
  product = await startProduct(['up', '--machines', '2'])
  faults = labFaults(product)
  for (const machine of ['m1', 'm2']) await faults.inside(machine, importBusyboxScript('busybox:1'), SLOW)
  await product.admin.create(StatefulSet, database() as never, IN_DEFAULT)
  const { host } = await findDatabase()
  storage = await startS3(host.replace(/\d+$/, '1'))
  await sql(
    host,
    'create extension amcheck; create table rows (id bigserial primary key, body text, n int); create index on rows (n)',
  )
  await run(`volume enable-backups ${storage.flags.join(' ')}`)
})
test.after(async () => {
  await storage?.[Symbol.asyncDispose]()
  await faults?.restore()
  await product?.stop()
  if (product) removeTree(product.dataDir)
})

for (let seed = 1; seed <= SEEDS; seed++)
  step(`seed ${seed}: the restored database is intact and has every acknowledged row`, async () => {
    const { machine, host } = await findDatabase()
    const other = machine === 'm1' ? 'm2' : 'm1'
    await until(async () => isMachineReady(await product.admin.get(Machine, other)), {
      what: `${other} to be ready`,
      ...SLOW,
    })
    const first = Number(await sql(host, `select nextval('rows_id_seq')`)) + 1
    const stdin = `select setseed(${seed / 100}) \\g /dev/null
with changed as (update rows set n = (random() * 1e6)::int where id = (select (random() * max(id))::bigint from rows))
insert into rows (body, n) values (repeat(md5(random()::text), ${5 + ((seed * 17) % 50)}), ${seed}) returning id \\watch 0.005\n`
    await using writer = await startProcess([`${bin()}/psql`, ...login(host), '-qAt'], { stdin })
    const acknowledged = () => Number(writer.lines.findLast((line) => /^\d+$/.test(line)) ?? 0)
    await until(() => acknowledged() > first + 50 + ((seed * 137) % 300), { what: 'writes', ...SLOW })
    const last = acknowledged()
    const result = await run('volume backup pvc/data-db-0')
    const after = acknowledged()
    await until(() => acknowledged() > after, { what: 'writes after the backup', ...SLOW })
    assert.match(result, 'paused for')

    await faults.inside(machine, 'rm -rf /var/lib/flotilla/agent/volumes/* 2>/dev/null; true')
    await faults.killMachine(machine)
    const why = () => flotilla(['why', 'pod/db-0'], product).then(({ stdout }) => stdout)
    const hint = /was last backed up \w+ ago.*flotilla volume restore pvc\/data-db-0 -n default/s
    await until(async () => hint.test(await why()), { what: 'the restore command in "why"', ...SLOW })
    await run(`volume restore pvc/data-db-0 --to ${other}`)

    const restored = await findDatabase(machine)
    const check = await runProcess(
      [`${bin()}/pg_amcheck`, ...login(restored.host), '--heapallindexed', '--parent-check'],
      SLOW,
    )
    assert.is(check.code, 0, check.stdout + check.stderr)
    const count = await sql(restored.host, `select count(*) from rows where id between ${first} and ${last}`)
    assert.is(Number(count), last - first + 1)
    console.log(`seed ${seed}: ${count} acknowledged rows are present; ${result.trim()}`)
  })

step('no probe has failed during a pause', async () => {
  const { items } = await product.admin.list(Event, IN_DEFAULT)
  assert.equal(
    items.filter(({ reason, message }) => reason === 'Unhealthy' && /paused|timed out/.test(message ?? '')),
    [],
  )
})

step('after a wipe and a backup, a restore requires a choice, and the earlier backup has the rows', async () => {
  const { machine, host } = await findDatabase()
  const rowCount = await sql(host, 'select count(*) from rows')
  await run('volume backup pvc/data-db-0')
  await faults.inside(machine, 'rm -rf /var/lib/flotilla/agent/volumes/*/pg')
  await product.admin.delete(Pod, 'db-0', IN_DEFAULT)
  const isReinitialized = async () => (await sql(host, `select to_regclass('rows') is null`)) === 't'
  await until(isReinitialized, { what: 'a new database', ...SLOW })
  await findDatabase()
  await run('volume backup pvc/data-db-0')

  const { code, stderr } = await flotilla(['volume', 'restore', 'pvc/data-db-0'], { ...product, ...SLOW })
  assert.is(code, 1, stderr)
  const [, snapshot] = /the last good one: .*?--snapshot (\w+)/.exec(stderr) ?? []
  assert.ok(snapshot, stderr)
  await run(`volume restore pvc/data-db-0 --snapshot ${snapshot}`)
  const restored = await findDatabase()
  assert.is(await sql(restored.host, 'select count(*) from rows'), rowCount)
})

test.run()
