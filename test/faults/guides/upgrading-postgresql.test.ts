// deadline: 1800 s
/** Runs the new image on the database of release 0.5.0 by mistake, and then follows the guide that upgrades it. */
import { copyFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { extractCommit } from '../../support/builds/commit-tree.ts'
import { RELEASE_COMMITS, requirement, suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { removeTempDirs } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { preparePowerFleet } from '../power/fleet.ts'
import { GUIDE_REQUIREMENTS, type ReadmeFleet, startReadmeFleet } from './fleet.ts'
import { type Guide, openGuide } from './guide.ts'
import { buildPatroniImage, downloadPatroni } from './images.ts'

const EXAMPLE = 'manifests/examples/postgresql'
const PRIMARY = 'service/pg'
const MEMBERS = ['pg-0', 'pg-1', 'pg-2']
const OLD_DATA = 'the data directory has PostgreSQL 15, but this image has 17'
const OLD_PRIMARY = 'the primary has PostgreSQL 15, but this image has 17'
const WAIT_TIMEOUT_MS = 180_000
const ASYNCHRONOUS_STANDBY = "SELECT application_name FROM pg_stat_replication WHERE sync_state = 'async'"
const SEED = `
  CREATE ROLE analyst LOGIN PASSWORD 'sextant';
  CREATE DATABASE reports OWNER analyst;
  ALTER DATABASE app SET work_mem = '5MB';
  \\connect app
  CREATE EXTENSION pg_trgm;
  SET ROLE app;
  CREATE TABLE orders (id serial, item text);
  INSERT INTO orders (item) VALUES ('anchor');
  GRANT SELECT ON orders TO analyst;
  CREATE TABLE notes AS SELECT 'CREATE ROLE app;' AS note;`

const extractOldExample = async (): Promise<string> => join(await extractCommit(RELEASE_COMMITS['0.5.0']), EXAMPLE)

await preparePowerFleet(async () => {
  if (requirement('git history')) return
  await downloadPatroni()
  await downloadPatroni(await extractOldExample())
  removeTempDirs()
})
const test = suiteOf('upgrading PostgreSQL', { needs: [...GUIDE_REQUIREMENTS, 'git history'] })
const step = scenario(test)

let fleet: ReadmeFleet
let guide: Guide
let applicationUrl: string

const kubectl = (args: string): Promise<string> => fleet.run(`kubectl -n db ${args}`)
const queryAs = (url: string, sql: string): Promise<string> => kubectl(`exec pg-0 -- psql ${url} -Atc "${sql}"`)
const query = (sql: string): Promise<string> => queryAs(applicationUrl, sql)
const readApplicationUrl = (): Promise<string> =>
  kubectl("get secret pg-app --template '{{base64decode .data.DATABASE_URL}}'")
const applyNewManifest = (): Promise<string> => fleet.run(`flotilla apply -n db -f ${EXAMPLE}/postgresql.yaml`)

async function waitForOutput(command: string, text: string): Promise<void> {
  const isShown = async (): Promise<boolean> => (await fleet.run(`${command} || true`)).includes(text)
  await until(isShown, { what: `"${text}" from ${command}`, timeoutMs: WAIT_TIMEOUT_MS })
}

async function hasRestarted(member: string): Promise<boolean> {
  const restarts = await kubectl(`get pod ${member} -o jsonpath='{.status.containerStatuses[0].restartCount}'`)
  return Number(restarts) > 0
}

async function assertOldVersionServes(): Promise<void> {
  await kubectl('rollout status statefulset/pg --timeout=3m')
  assert.match(await query('SHOW server_version'), /^15\./)
  assert.is(await query('UPDATE orders SET item = item RETURNING item'), 'anchor\nUPDATE 1')
}

test.after(async () => {
  await fleet?.[Symbol.asyncDispose]()
  removeTempDirs()
})

step("release 0.5.0's database runs", async () => {
  fleet = await startReadmeFleet()
  const oldExample = await extractOldExample()
  await buildPatroniImage(fleet.docker, oldExample)
  await fleet.run('docker save patroni:1 | flotilla image load -')
  await fleet.run('kubectl create namespace db && flotilla set isolation db')
  copyFileSync(join(oldExample, 'postgresql.yaml'), join(fleet.hosts.directory, 'old.yaml'))
  await fleet.run('flotilla apply -n db -f old.yaml --wait')
  writeFileSync(join(fleet.hosts.directory, 'seed.sql'), SEED)
  await kubectl(`exec -i ${PRIMARY} -- psql -U postgres -v ON_ERROR_STOP=1 <seed.sql`)
  applicationUrl = await readApplicationUrl()

  // This is the guide's build, with a cache and without a network.
  await buildPatroniImage(fleet.docker)
  const values = new Map([[`docker build -t patroni:17 ${EXAMPLE}`, 'docker images patroni:17']])
  const runner = await fleet.createTenantRunner('db', values)
  guide = openGuide('guides/upgrading-postgresql.md', fleet.hosts.directory, runner)
  await guide.follow('Load the image')
})

step('the new manifest halts at one member, and the status has the reason', async () => {
  await applyNewManifest()
  await waitForOutput('flotilla status', OLD_DATA)
  await waitForOutput('flotilla why statefulset/pg -n db', 'docs/guides/upgrading-postgresql.md')
  await waitForOutput(`kubectl exec -n db pg-0 -- psql ${applicationUrl} -c 'UPDATE orders SET id = id'`, 'UPDATE 1')
})

step('an empty member does not copy the older primary, and an undo repairs it', async () => {
  await fleet.run('flotilla volume reset pvc/data-pg-2 -n db --timeout 1s || true')
  await waitForOutput('kubectl logs -n db pg-2', OLD_PRIMARY)
  await kubectl('rollout undo statefulset/pg')
  await assertOldVersionServes()
})

step('members that all restart on the new image change nothing, even with data that is marked unusable', async () => {
  const readSettings = (): Promise<string> =>
    kubectl("get configmap pg-config -o jsonpath='{.metadata.annotations.config}'")
  const standby = await kubectl(`exec ${PRIMARY} -- psql -U postgres -Atc "${ASYNCHRONOUS_STANDBY}"`)
  await kubectl(`exec ${standby} -- touch /data/unusable`)
  await kubectl('scale statefulset/pg --replicas=0')
  await waitForOutput('kubectl get pods -n db 2>&1', 'No resources found')
  // A member that gets past the check publishes its settings.
  await kubectl("annotate --overwrite configmap pg-config config='{}'")
  await applyNewManifest()
  // A later start still finds the data.
  for (const member of MEMBERS) {
    await until(() => hasRestarted(member), { what: `a restart of ${member}`, timeoutMs: WAIT_TIMEOUT_MS })
    await waitForOutput(`kubectl logs -n db ${member}`, OLD_DATA)
  }
  assert.is(await readSettings(), '{}')
  await kubectl('rollout undo statefulset/pg')
  await kubectl('delete pod -l app=pg')
  await assertOldVersionServes()
})

step('the upgrade keeps the data, the roles, their passwords and the Secret', async () => {
  await guide.follow('Dump the data')
  await guide.follow('Start version 17')
  await guide.follow('Load the data')
  assert.is(await readApplicationUrl(), applicationUrl)
  assert.is(await query("INSERT INTO orders (item) VALUES ('buoy') RETURNING id > 1"), 't\nINSERT 0 1')
  assert.is(
    await query("SELECT note, similarity('a', 'a'), current_setting('work_mem') FROM notes"),
    'CREATE ROLE app;|1|5MB',
  )
  assert.is(await queryAs('postgresql://analyst:sextant@pg/app', 'SELECT count(*) FROM orders'), '2')
  assert.is(await queryAs('postgresql://analyst:sextant@pg/reports', 'CREATE TABLE totals ()'), 'CREATE TABLE')
})

step('the way back returns to version 15 and its data', async () => {
  await guide.follow('Go back')
  guide.assertComplete()
  await assertOldVersionServes()
})

test.run()
