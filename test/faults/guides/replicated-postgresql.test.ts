// deadline: 1800 s
/** Follows the guide for replicated PostgreSQL, and checks that broken members repair themselves. */
import * as assert from 'uvu/assert'
import type { FleetImage } from '../../../lib/domain/images/listing.ts'
import { type Storage, startS3 } from '../../support/backups/backup-repository.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { removeTempDirs } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { preparePowerFleet } from '../power/fleet.ts'
import { GUIDE_REQUIREMENTS, type ReadmeFleet, startReadmeFleet } from './fleet.ts'
import { type Guide, openGuide } from './guide.ts'
import { buildPatroniImage, downloadPatroni } from './images.ts'

await preparePowerFleet(downloadPatroni)
const test = suiteOf('replicated PostgreSQL', { needs: [...GUIDE_REQUIREMENTS, 'seaweedfs'] })
const step = scenario(test)
const PRIMARY = 'service/pg'
const ORDERS = "CREATE TABLE orders (item text); INSERT INTO orders VALUES ('anchor')"
const WAIT_TIMEOUT_MS = 180_000

let fleet: ReadmeFleet
let storage: Storage
let guide: Guide

const kubectl = (args: string): Promise<string> => fleet.run(`kubectl -n db ${args}`)
const query = (member: string, sql: string): Promise<string> =>
  kubectl(`exec ${member} -- psql -U postgres app -Atc "${sql}"`)
const queryFromCompose = (sql: string): Promise<string> => fleet.run(`flotilla compose exec -T web psql -Atc "${sql}"`)
const waitFor = (object: string, condition: string): Promise<string> =>
  kubectl(`wait ${object} --for=${condition} --timeout=${WAIT_TIMEOUT_MS}ms`)
const findStandby = (): Promise<string> => kubectl("get pods -l role=replica -o jsonpath='{.items[0].metadata.name}'")

test.after(async () => {
  for (const fixture of [storage, fleet]) await fixture?.[Symbol.asyncDispose]()
  removeTempDirs()
})

step("the README's fleet starts", async () => {
  fleet = await startReadmeFleet()
  // This is the guide's build, with a cache and without a network.
  await buildPatroniImage(fleet.docker)
  const values = new Map([['docker build -t patroni:17 manifests/examples/postgresql', 'docker images patroni:17']])
  const runner = await fleet.createTenantRunner('db', values)
  guide = openGuide('guides/replicated-postgresql.md', fleet.hosts.directory, runner)
})

step('a Compose project reads the imported database, and is not a superuser', async () => {
  await guide.follow('Install')
  await kubectl(`exec ${PRIMARY} -- psql -U postgres -c "${ORDERS}"`)
  await kubectl(`exec ${PRIMARY} -- pg_dump -U postgres --no-owner --no-acl postgres >dump.sql`)
  await guide.follow('Import a database')
  await guide.follow('Connect a Compose project')
  assert.is(await queryFromCompose('SHOW is_superuser'), 'off')
  // An upload would add the owner's label, and so change the ID.
  const images: FleetImage[] = JSON.parse(await fleet.run('flotilla image list -o json'))
  const ids = images.filter(({ name }) => name.includes('patroni:')).map(({ id }) => id)
  assert.is(new Set(ids).size, 1, 'the loaded image was sent again')
})

step('a restore brings the dropped table back, and keeps the password', async () => {
  storage = await startS3(fleet.gateway)
  await fleet.run(`flotilla backups enable --repository ${storage.url} --credentials-file ${storage.flags.at(-1)}`)
  await guide.follow('Back up and restore')
  await queryFromCompose("INSERT INTO orders VALUES ('buoy')")
})

step('a backup from before a failover can be restored', async () => {
  await fleet.run('flotilla volume backup statefulset/pg -n db')
  await query(PRIMARY, 'DROP TABLE orders')
  await kubectl('delete pod -l role=master')
  await until(() => query(PRIMARY, 'SELECT pg_switch_wal()'), { what: 'a new primary', timeoutMs: WAIT_TIMEOUT_MS })
  await kubectl('scale statefulset/pg --replicas=0')
  await fleet.run('flotilla volume restore statefulset/pg -n db')
  await kubectl('scale statefulset/pg --replicas=3')
  await kubectl('rollout status statefulset/pg')
  assert.is(await queryFromCompose('SELECT count(*) FROM orders'), '2')
})

step('the member of a dead host is rebuilt on its replacement', async () => {
  const member = await kubectl('get pods --field-selector spec.nodeName=host3 -o name')
  await fleet.hosts.machine('host3').kill()
  await fleet.createHost('host4')
  await until(() => waitFor(member, 'condition=Ready=false'), { what: 'the lost member', timeoutMs: WAIT_TIMEOUT_MS })
  await guide.follow("Replace a member's machine")
  guide.assertComplete()
  assert.is(await query(member, 'SELECT item FROM orders ORDER BY item'), 'anchor\nbuoy')
  // The dead host may have been maintaining the repository, and its lock would last 30 minutes.
  await fleet.run('flotilla backups restic unlock --remove-all')
})

step('a standby is not ready while its replay is stalled', async () => {
  const standby = await findStandby()
  // Patroni would undo pg_wal_replay_pause().
  const pid = await query(standby, "SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'")
  await kubectl(`exec ${standby} -- sh -c 'kill -STOP ${pid}'`)
  await query(PRIMARY, "INSERT INTO orders VALUES ('chain')")
  await waitFor(`pod/${standby}`, 'condition=Ready=false')
  await kubectl(`exec ${standby} -- sh -c 'kill -CONT ${pid}'`)
  await waitFor(`pod/${standby}`, 'condition=Ready')
})

step('a standby that has forked follows the primary again', async () => {
  const standby = await findStandby()
  await query(standby, 'SELECT pg_promote()')
  await query(PRIMARY, "INSERT INTO orders VALUES ('dinghy')")
  const hasAllOrders = async (): Promise<boolean> => (await query(standby, 'SELECT count(*) FROM orders')) === '4'
  await until(hasAllOrders, { what: 'the new order on the standby', timeoutMs: WAIT_TIMEOUT_MS })
  await waitFor(`pod/${standby}`, 'condition=Ready')
})

step('a member starts although another Patroni has its previous address', async () => {
  const standby = await findStandby()
  const address = await kubectl("get pods -l role=master -o jsonpath='{.items[0].status.podIP}'")
  const status = { conn_url: `postgres://${address}:5432/postgres`, api_url: `http://${address}:8008/patroni` }
  const signalPatroni = (signal: string): Promise<string> =>
    kubectl(`exec ${standby} -- pkill -${signal} -P 1 -x python3`)
  await signalPatroni('STOP')
  await kubectl(`annotate --overwrite pod ${standby} status='${JSON.stringify(status)}'`)
  // The end of the container can also end this command.
  await signalPatroni('KILL').catch(() => '')
  await waitFor(`pod/${standby}`, 'condition=Ready=false')
  await waitFor(`pod/${standby}`, 'condition=Ready')
})

step('members that were restored beside each other separate when their host returns', async () => {
  const host = fleet.hosts.machine('host4')
  await fleet.run('flotilla volume backup statefulset/pg -n db')
  await kubectl('scale statefulset/pg --replicas=0')
  const hasStopped = async (): Promise<boolean> => (await kubectl('get pods -l app=pg -o name')) === ''
  await until(hasStopped, { what: 'the members have stopped', timeoutMs: WAIT_TIMEOUT_MS })
  await host.kill()
  // Unlike kubectl, this command switches the kubeconfig to another server.
  const isLost = async (): Promise<boolean> => (await fleet.run('flotilla status || true')).includes('1 not ready')
  await until(isLost, { what: 'the lost host', timeoutMs: WAIT_TIMEOUT_MS })
  await fleet.run('flotilla volume restore statefulset/pg -n db')
  await kubectl('scale statefulset/pg --replicas=3')
  // The first election waits two minutes for the third member.
  await kubectl('wait statefulset/pg --for=jsonpath={.status.readyReplicas}=2 --timeout=5m')
  await host.start()
  await kubectl('rollout status statefulset/pg --timeout=5m')
  const member = await kubectl('get pods -l app=pg --field-selector spec.nodeName=host4 -o name')
  assert.is(await query(member, 'SELECT count(*) FROM orders'), '4')
})

test.run()
