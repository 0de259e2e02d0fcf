/**
 * Follows the manual to upgrade an earlier release, while clients write to a tenant's Compose project, a Unit and, from
 * 0.5.0 on, the example of replicated PostgreSQL.
 */
import { copyFileSync } from 'node:fs'
import * as assert from 'uvu/assert'
import packageFile from '../../../package.json' with { type: 'json' }
import { type Storage, startRestServer } from '../../support/backups/backup-repository.ts'
import type { ReleaseVersion } from '../../support/builds/packages.ts'
import { commandsBelow } from '../../support/clients/manual.ts'
import { writeFiles } from '../../support/compose/compose.ts'
import { composeProgramPath, suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until, untilMatches } from '../../support/until.ts'
import { openUpgradeHosts, PACKAGES, type UpgradeHosts } from './hosts.ts'
import { assertNoneMissing } from './load.ts'
import { ReplicatedDatabase } from './replicated-database.ts'
import { ROLLOUT_TIMEOUT_MS } from './rollout.ts'
import { ALL, PROTECTED_PACKAGES, ServingFleet } from './serving-fleet.ts'

const SLOW = { timeoutMs: ROLLOUT_TIMEOUT_MS }
/** It names its chunks by their hashes. */
const BUNDLE = '/usr/lib/flotilla/dist/flotilla.js'
const OLD_CLI = '/srv/old/usr/bin/flotilla'

/** Serves the current directory, and appends the query of /cgi-bin/add to the file `rows`, or passes it to $UPSTREAM. */
const ROW_SERVER = `mkdir -p cgi-bin
cat >cgi-bin/add <<'END'
#!/bin/sh
printf 'Content-Type: text/plain\\r\\n\\r\\n'
[ -z "$UPSTREAM" ] || exec wget -qO- "$UPSTREAM/cgi-bin/add?$QUERY_STRING" 2>&1
echo "$QUERY_STRING" >>../rows && printf stored
END
chmod +x cgi-bin/add
trap 'exit 0' TERM
PATH=$PATH:/srv busybox httpd -f -p 8090 & wait
`
const PROJECT = `name: shop
services:
  db:
    image: busybox:1
    restart: unless-stopped
    working_dir: /data
    command: [sh, /serve.sh]
    volumes: ["data:/data", "./serve.sh:/serve.sh:ro"]
    ports: ["8081:8090"]
  web:
    image: busybox:1
    restart: unless-stopped
    command: [sh, /serve.sh]
    environment: {UPSTREAM: "http://db:8090"}
    volumes: ["./serve.sh:/serve.sh:ro"]
    x-flotilla: {host: shop.example, port: 8090, tls: false}
volumes: {data: {}}
`
const MANIFESTS = `
{apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {pod-security.kubernetes.io/enforce: baseline}}}
---
{apiVersion: flotilla.dev/v1, kind: Unit, metadata: {name: ledger.service, labels: {app: ledger}}, spec: {ports: [{port: 8090}],
  content: "[Service]\\nStateDirectory=ledger\\nWorkingDirectory=/var/lib/ledger\\nExecStart=/bin/sh /srv/serve.sh\\n"}}
---
{apiVersion: v1, kind: Service, metadata: {name: ledger}, spec: {type: NodePort, selector: {app: ledger}, ports: [{port: 8090, nodePort: 30090}]}}`

/** Its `set isolation` adds no policy to a namespace that has those of a project, so there is none to name. */
const AFFECTED_IN_0_4_0 = ['unit/ledger.service', 'namespace/shop']

interface Database {
  readonly volume: string
  /** Every machine serves each of these. Only the first has the file `rows`. */
  readonly origins: readonly [string, ...string[]]
  readonly acknowledged: string[]
  oldBackup?: { readonly snapshot: string; readonly rows: readonly string[] }
}

const databases: Database[] = [
  { volume: 'pvc/data -n shop', origins: ['http://shop.example:8081', 'http://shop.example'], acknowledged: [] },
  { volume: 'unit/ledger.service', origins: ['http://ledger.example:30090'], acknowledged: [] },
]
let hosts: UpgradeHosts
let fleet: ServingFleet
let postgresql: ReplicatedDatabase | undefined
let storage: Storage
let ledgerPids: string[]
let lastRow = 0

const flotilla = (command: string) => hosts.on('s1', `flotilla ${command}`)
const asTenant = (command: string) => hosts.on('s1', `cd /srv; export KUBECONFIG=/srv/anna.kubeconfig; ${command}`)
/** A Unit with state needs this setting, for which 0.4.0 has no command. */
const disableFailover = () => flotilla('set failover ledger.service none')
const readLedgerPids = () => Promise.all(ALL.map((name) => hosts.pids(name, 'ledger')))
const readRows = async ({ origins }: Database) => (await fleet.request('s1', `${origins[0]}/rows`)).trim().split('\n')

/** Writes a row through each origin of the database. */
async function writeRows({ origins, acknowledged }: Database, machine: string): Promise<true> {
  for (const origin of origins) {
    const row = `row-${++lastRow}`
    const reply = await fleet.request(machine, `${origin}/cgi-bin/add?${row}`)
    assert.is(reply, 'stored', `${origin}: ${reply}`)
    acknowledged.push(row)
  }
  return true
}

async function deploy(version: ReleaseVersion): Promise<void> {
  for (const name of ALL) writeFiles(hosts.path(name, '/srv'), { 'serve.sh': ROW_SERVER, 'compose.yaml': PROJECT })
  copyFileSync(composeProgramPath(), hosts.path('s1', '/usr/local/bin/docker-compose'))
  await hosts.on('s1', `dpkg-deb --extract ${PACKAGES}/${version}.deb /srv/old`)
  await fleet.apply(MANIFESTS)
  await flotilla('user create anna --role edit -n shop >/srv/anna.kubeconfig')
  await asTenant('flotilla apply -f compose.yaml --wait')
  await flotilla('set isolation shop')
  for (const database of databases)
    for (const name of ALL)
      await until(() => writeRows(database, name), { what: `${database.volume} on ${name}`, ...SLOW })
  if (version !== '0.4.0') await disableFailover()
  ledgerPids = await readLedgerPids()
}

async function protect(): Promise<void> {
  storage = await startRestServer(hosts.lab.hostAddress)
  await flotilla(`backups enable ${fleet.shareRepository(storage)}`)
  for (const database of databases) {
    const snapshot = await until(() => fleet.backUp(database.volume), { what: database.volume, ...SLOW })
    database.oldBackup = { snapshot, rows: await readRows(database) }
  }
}

async function expectCleanStatus(): Promise<void> {
  await untilMatches(() => flotilla('status'), /no problems found/, SLOW)
  await flotilla('status --check')
}

/** Declares and runs the tests. The state of this module allows one call in a process. */
export function upgradeTenantFleet(version: ReleaseVersion): void {
  const test = suiteOf(`upgrade of a fleet with a tenant from ${version}`, {
    needs: ['lab', 'etcd', 'mmdebstrap', 'docker', 'compose', 'wireguard', 'restic', 'rclone', 'git history'],
  })
  const step = scenario(test)

  test.before(async () => {
    hosts = await openUpgradeHosts(['docker.io', ...PROTECTED_PACKAGES])
    postgresql = version === '0.4.0' ? undefined : new ReplicatedDatabase(hosts)
    fleet = new ServingFleet(hosts, postgresql && ['s2', 's3', 'web-1'])
    await fleet.install(version, PROTECTED_PACKAGES)
    await fleet.startWireguard()
    await deploy(version)
    await postgresql?.install(version)
    await protect()
    await postgresql?.startLoad()
    await fleet.startLoad()
    for (const database of databases)
      for (const name of ALL) fleet.addLoad(`${database.volume} on ${name}`, () => writeRows(database, name))
  })
  test.after(async () => {
    await fleet?.stopLoad()
    await storage?.[Symbol.asyncDispose]()
    await hosts?.[Symbol.asyncDispose]()
  })

  step("the new command's dry run names only the affected objects", async () => {
    await hosts.on('s1', `cp ${PACKAGES}/current.deb flotilla_${packageFile.version}_amd64.deb`)
    const commands = commandsBelow('operations/upgrading.md', 'Get the command').map(({ text }) => text)
    const output = await hosts.on('s1', commands.slice(0, -1).join(' && '))
    const objects = output.split('\n').filter((line) => line.startsWith('  '))
    const expected = version === '0.4.0' ? AFFECTED_IN_0_4_0 : []
    assert.equal(
      objects.map((line) => line.trim()),
      expected,
      output,
    )
    assert.is(output.match(/^warning: /gm)?.length ?? 0, expected.length, output)
  })

  step('the documented commands upgrade every host', async () => {
    assert.equal(await hosts.versions(ALL), Array(4).fill(`${version} installed`))
    const commands = commandsBelow('operations/upgrading.md', 'Procedure').map(({ text }) => text)
    await hosts.expect('s1', commands.join(' && '), 0, /upgraded 4 of 4 hosts/)
    assert.equal(await hosts.versions(ALL), Array(4).fill(`${packageFile.version} installed`))
    // A build has the version of the last release until the next one, so only its files identify it.
    const checksum = await hosts.on(
      's1',
      `dpkg-deb --fsys-tarfile ${PACKAGES}/current.deb | tar -xO .${BUNDLE} | md5sum`,
    )
    for (const name of ALL) assert.is(await hosts.on(name, `md5sum <${BUNDLE}`), checksum, name)
    if (version === '0.4.0') await disableFailover()
  })

  step("the tenant's kubeconfig works with both commands, and only in its namespace", async () => {
    assert.match(await asTenant(`${OLD_CLI} --version`), version)
    await asTenant(`${OLD_CLI} apply -f compose.yaml --wait`)
    for (const cli of [OLD_CLI, 'flotilla']) {
      assert.match(await asTenant(`${cli} exec service/db -n shop -- ls /data`), 'rows')
      assert.match(await asTenant(`! ${cli} get secrets -n kube-system`), 'Forbidden')
    }
  })

  step('new backups complete, and neither command finds a problem', async () => {
    for (const { volume, oldBackup } of databases) assert.is.not(await fleet.backUp(volume), oldBackup?.snapshot)
    await expectCleanStatus()
    await hosts.on('s1', `${OLD_CLI} status --check`)
  })

  step('no workload restarted, no request failed, and no acknowledged write is missing', async () => {
    await fleet.assertUndisturbed()
    await postgresql?.assertUndisturbed()
    assert.equal(await readLedgerPids(), ledgerPids)
    for (const database of databases)
      assertNoneMissing(database.volume, database.acknowledged, await readRows(database))
  })

  step('the tenant applies the project with the new command, and keeps its data', async () => {
    const checksum = () => asTenant('flotilla compose exec -T db md5sum /data/rows')
    const before = await checksum()
    await asTenant('flotilla apply -f compose.yaml --wait')
    assert.is(await checksum(), before)
  })

  step(`the backups of ${version} restore`, async () => {
    for (const database of databases) {
      const { volume, oldBackup } = database
      await flotilla(`volume restore ${volume} --snapshot ${oldBackup?.snapshot}`)
      assert.equal(await until(() => readRows(database), { what: volume, ...SLOW }), oldBackup?.rows)
    }
    await expectCleanStatus()
    assert.match(await flotilla('restore *.backup --data-dir /srv/restored'), /restored \d+ keys/)
  })

  test.run()
}
