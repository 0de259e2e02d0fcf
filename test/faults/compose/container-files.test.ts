// deadline: 900 s
/** Databases that release 0.5.0 has started outside their volumes keep their rows after an upgrade. */
import { copyFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import type { Lab, Machine } from '../../../bin/lab/index.ts'
import { SERVICE_LABEL } from '../../../crds/kubernetes/compose-labels.ts'
import { architecture } from '../../../crds/kubernetes/node-labels.ts'
import { startUserDocker, writeFiles, writeProject } from '../../support/compose/compose.ts'
import { COMPOSE_FLEET_REQUIREMENTS } from '../../support/compose/compose-fleet.ts'
import type { Packages } from '../../support/lab/debian-packages.ts'
import {
  installHosts,
  on,
  openSilentLab,
  untilSucceeds,
  untilUpgraded,
  upgradeHost,
} from '../../support/lab/release-hosts.ts'
import { importDebianImage } from '../../support/pods/debian-image.ts'
import { commandPath, suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { removeTempDirs, tempDir } from '../../support/temp-dir.ts'

const DATABASES: Packages = {
  name: 'compose-databases',
  suite: 'bookworm',
  architecture: architecture(process.arch),
  packages: ['postgresql-15', 'mariadb-server-core', 'mariadb-client-core', 'redis-server', 'sqlite3', 'busybox'],
}

interface Database {
  /** The image's `VOLUME`. */
  readonly volume?: string
  readonly start: string
  /** Adds a row, and prints the number of rows. */
  readonly insert: string
}

const SQL = 'create table if not exists t (a int); insert into t values (1); select count(*) from t'
const MARIADB = '--no-defaults --datadir=/var/lib/mysql --innodb-log-file-size=8M --socket=/tmp/socket'
const SERVICES: Readonly<Record<string, Database>> = {
  // The layout of postgres:18.
  postgres: {
    volume: '/var/lib/postgresql',
    start: `export PATH=$PATH:/usr/lib/postgresql/15/bin PGDATA=/var/lib/postgresql/18/docker
[ -d $PGDATA ] || initdb -U postgres; exec postgres -k /tmp`,
    insert: `/usr/lib/postgresql/15/bin/psql -h /tmp -U postgres -qAtc '${SQL}'`,
  },
  mariadb: {
    volume: '/var/lib/mysql',
    start: `[ -d /var/lib/mysql/mysql ] || mariadb-install-db ${MARIADB} --force; exec mariadbd ${MARIADB} --skip-grant-tables`,
    insert: `mariadb --no-defaults -S /tmp/socket -Ne '${SQL}' test`,
  },
  redis: {
    volume: '/data',
    start: 'exec redis-server --dir /data --appendonly yes --appendfsync always',
    insert: 'redis-cli rpush rows 1',
  },
  sqlite: { start: 'trap exit TERM; sleep 9999 & wait', insert: `sqlite3 /app/tasks.db '${SQL}'` },
}
const NAMES = Object.keys(SERVICES)
const WITH_VOLUME = NAMES.filter((name) => SERVICES[name]?.volume)
const OLD_MOUNT = 'old:/var/lib/postgresql/data'

const test = suiteOf("a Compose project's files outside its volumes", {
  needs: [...COMPOSE_FLEET_REQUIREMENTS, 'kubectl', 'git history'],
})
const step = scenario(test)
const rows = new Map<string, number>()
let lab: Lab
let hosts: Machine[]
let server: Machine
let shared: string

const IN_PROJECT = 'cd /opt/shared/shop; export PATH=/opt/shared:$PATH DOCKER_HOST=unix:///absent.sock'
const flotilla = (line: string) => on(server, `${IN_PROJECT}; flotilla ${line} 2>&1`)
const listPods = (fields: string) =>
  on(server, `kubectl get pods -n shop -o 'jsonpath={range .items[*]}${fields}{"\\n"}{end}'`)
const listMachines = () => listPods('{.spec.containers[0].name} {.spec.nodeName}')
const findMachine = async (name: string) => new RegExp(`^${name} (\\w+)$`, 'm').exec(await listMachines())?.[1]

function writeComposeFile(release: string, mounts: Readonly<Record<string, readonly string[]>>): void {
  const services = NAMES.map((name) => {
    const service = { image: `${name}:1`, restart: 'unless-stopped', environment: { RELEASE: release } }
    const deploy = name === 'redis' ? { update_config: { order: 'start-first' } } : {}
    return [name, { ...service, deploy, volumes: mounts[name] ?? [] }]
  })
  const volumes = Object.values(mounts).flatMap((lines) => lines.map((line) => [line.split(':')[0], {}]))
  const project = { name: 'shop', services: Object.fromEntries(services), volumes: Object.fromEntries(volumes) }
  writeFiles(shared, { 'shop/compose.yaml': JSON.stringify(project) })
}

async function saveImages(archive: string): Promise<void> {
  await using user = await startUserDocker()
  await importDebianImage(user, 'debian-databases', [DATABASES])
  for (const [name, { volume, start, insert }] of Object.entries(SERVICES)) {
    const directory = volume ?? '/app'
    const dockerfile = `FROM debian-databases
COPY start insert /
RUN echo db:x:101:101::/:/bin/sh >>/etc/passwd && mkdir -p ${directory} && chown 101:101 ${directory}
${volume ? `VOLUME ${volume}` : ''}
USER db
CMD ["sh", "/start"]`
    await user.docker(['build', '--tag', `${name}:1`, writeProject(name, { Dockerfile: dockerfile, start, insert })])
  }
  await user.docker(['save', '--output', archive, ...NAMES.map((name) => `${name}:1`)])
}

/** Fails unless every earlier row is there. */
async function addRows(names: readonly string[] = NAMES): Promise<void> {
  for (const name of names) {
    const script = `${IN_PROJECT}; flotilla compose exec -T ${name} sh /insert 2>/dev/null | grep -x '[0-9]*'`
    rows.set(name, (rows.get(name) ?? 0) + 1)
    assert.is(
      await untilSucceeds(server, `a row in ${name}`, script),
      String(rows.get(name)),
      `${name}\n${await listMachines()}`,
    )
  }
}

function untilProblems(count: number): Promise<string> {
  const script = `test "$(flotilla status -o json | grep -c '"reason": *"UnmountedImageVolume"')" = ${count}`
  return untilSucceeds(server, `${count} problems`, script)
}

test.after(async () => {
  await lab?.close({ removeData: true })
  removeTempDirs()
})

step('an upgrade from 0.5.0 restarts nothing, and reports the data outside the volumes', async () => {
  shared = tempDir()
  await saveImages(join(shared, 'images.tar'))
  writeComposeFile('1', { postgres: [OLD_MOUNT] })
  const standalone = commandPath('docker-compose')
  if (standalone) copyFileSync(standalone, join(shared, 'docker-compose'))
  lab = await openSilentLab()
  hosts = await installHosts(lab, shared, '0.5.0', { hostNames: ['m1', 'm2'], isPackaged: false })
  server = hosts[0] as Machine
  for (const host of hosts) await on(host, 'docker load -i /opt/shared/images.tar')
  await flotilla('compose up -d --pull never')
  await addRows()
  const listContainers = () => listPods('{.status.containerStatuses[0].containerID}')
  const before = await listContainers()
  for (const host of hosts) {
    await upgradeHost(host)
    await untilUpgraded(server, host)
    await untilSucceeds(server, `a connection to ${host.name}`, `flotilla exec ${host.name} -- true`)
  }
  await untilProblems(WITH_VOLUME.length)
  assert.is(await listContainers(), before)
  assert.match(await flotilla('status || true'), '"- postgres-postgresql:/var/lib/postgresql"')
})

step('the rows survive a crash, a restart, and a stop', async () => {
  const machines = await listMachines()
  for (const host of hosts) await on(host, 'docker ps -q -f label=flotilla.dev/container | xargs -r docker kill')
  await addRows()
  await flotilla('compose restart')
  assert.is(await listMachines(), machines)
  await addRows()
  await flotilla('compose stop')
  await untilProblems(WITH_VOLUME.length)
  const warnings = await flotilla('cordon m1 m2')
  assert.match(warnings, /stopped Compose services lose their files .*shop\/sqlite/)
  assert.match(warnings, /start on no other machine .*shop\/redis/)
  await flotilla('uncordon m1 m2')
  await flotilla('compose start')
  await addRows()
  assert.is(await listMachines(), machines)
})

step('an update keeps the volumes of the images, and replaces the other files', async () => {
  writeComposeFile('2', { postgres: [OLD_MOUNT] })
  assert.match(await flotilla('compose up -d --wait --pull never'), 'mounts no volume at')
  rows.delete('sqlite')
  await addRows()
})

step('a drain leaves the databases in place, and a removal is refused', async () => {
  await untilProblems(WITH_VOLUME.length)
  const machine = await findMachine('redis')
  const output = await flotilla(`drain ${machine}`)
  assert.match(output, /staying: .*pod\/shop\/redis-\S+ \(a move would lose the data/)
  assert.match(output, /warning: these pods have data in an image's VOLUME/i)
  assert.match(await flotilla(`machine remove ${machine} --keep-server 2>&1 || true`), 'would be left behind')
  await flotilla(`uncordon ${machine}`)
  await addRows(WITH_VOLUME)
})

step('a database waits for its cordoned machine, and says why', async () => {
  const machine = await findMachine('redis')
  const waits = new RegExp(`VOLUME has data on ${machine} .*flotilla compose -p shop down redis`)
  await flotilla(`cordon ${machine}`)
  assert.match(await flotilla('compose up -d --wait --pull never --force-recreate redis 2>&1 || true'), waits)
  await addRows(['redis'])

  await on(server, `kubectl drain ${machine} --pod-selector ${SERVICE_LABEL}=redis --delete-emptydir-data`)
  const status = await untilSucceeds(server, 'the problem', 'flotilla status | grep "not scheduled"')
  assert.match(status, 'VOLUME has data')
  assert.match(await flotilla('why deployment/redis -n shop 2>&1 || true'), waits)
  await flotilla(`uncordon ${machine}`)
  await addRows(['redis'])
})

step('the added volumes get the rows, which ends the problems', async () => {
  const postgres = [OLD_MOUNT, 'postgres-postgresql:/var/lib/postgresql']
  writeComposeFile('2', { postgres, mariadb: ['mariadb-lib:/var/lib'], redis: ['redis-data:/data'] })
  await flotilla('compose up -d --wait --pull never')
  await addRows(WITH_VOLUME)
  await untilProblems(0)
  const findFiles = 'find /var/lib/flotilla -name PG_VERSION -o -name ibdata1 -o -name appendonlydir'
  const found = (await Promise.all(hosts.map((host) => on(host, findFiles)))).join()
  for (const name of ['PG_VERSION', 'ibdata1', 'appendonlydir']) assert.match(found, name)
  for (const host of hosts) assert.is(await on(host, 'docker volume ls -q -f dangling=true'), '')
})

step('data that "kubectl drain" leaves behind is a problem, whose commands bring it back', async () => {
  const volumes = {
    postgres: [OLD_MOUNT, 'postgres-postgresql:/var/lib/postgresql'],
    mariadb: ['mariadb-lib:/var/lib'],
  }
  writeComposeFile('2', volumes)
  await flotilla('compose up -d --wait --pull never --allow-detach redis')
  // The service returns to the directory that it had before its volume, and so lacks the last row.
  rows.set('redis', (rows.get('redis') ?? 0) - 1)
  await addRows(['redis'])
  await untilProblems(1)
  // Its earlier volume is stale by now, and under a new name it would start empty.
  writeComposeFile('2', { ...volumes, redis: ['redis-data:/data'] })
  assert.match(
    await flotilla('compose up -d --pull never 2>&1 || true'),
    /earlier files of pvc\/redis-data would take its place.*--allow-detach redis/,
  )
  writeComposeFile('2', volumes)
  writeFiles(shared, { 'shop/renamed.yaml': 'name: shop\nservices: {cache: {image: "redis:1"}}' })
  const renaming = await flotilla('compose -f renamed.yaml up -d --pull never 2>&1 || true')
  assert.match(renaming, 'service cache, which seems to replace redis')
  const machine = await findMachine('redis')
  // With a replica on the other machine, the service keeps running. The evicted pod's replacement never starts.
  await flotilla(`cordon ${machine}`)
  await flotilla('compose scale redis=2')
  await on(server, 'kubectl rollout status deployment/redis -n shop --timeout 60s')
  await flotilla('cordon m1 m2')
  await on(server, `kubectl drain ${machine} --pod-selector ${SERVICE_LABEL}=redis --delete-emptydir-data`)
  await on(server, 'kubectl scale deployment/redis -n shop --replicas 1')
  const script = 'flotilla status -o json | grep -m 1 "VOLUME was left behind"'
  const message = await untilSucceeds(
    server,
    'the problem',
    `for i in $(seq 60); do ${script} && exit; sleep 2; done; false`,
  )
  const [restore = '', giveUp = ''] = Array.from(message.matchAll(/\\"flotilla ([^\\]+)/g), ([, command]) => command)
  assert.match(await flotilla('status -n shop || true'), 'left behind')
  await flotilla('uncordon m1 m2')

  writeComposeFile('2', { ...volumes, redis: ['recovered:/data'] })
  await flotilla('compose up -d --wait --pull never')
  await flotilla(restore.replace('CLAIM', 'recovered'))
  await addRows(['redis'])
  await flotilla(giveUp)
  await untilSucceeds(server, 'the end of the problem', `! ${script}`)
})

step('down says what the machines keep, and lets a service start without its data', async () => {
  writeComposeFile('3', { mariadb: ['mariadb-lib:/var/lib'] })
  await flotilla('compose down redis')
  await flotilla('compose up -d --wait --pull never --allow-detach redis redis')
  rows.delete('redis')
  await addRows(['redis'])
  await untilProblems(1)
  const machine = await findMachine('redis')
  await flotilla(`cordon ${machine}`)
  const erasure = new RegExp(`had data in a VOLUME .* ${machine} erases it after seven days.* flotilla-files`)
  await flotilla('compose stop redis')
  await untilProblems(1)
  assert.match(await flotilla('compose down redis'), erasure)
  const up = `${IN_PROJECT}; flotilla compose up -d --wait --pull never redis`
  await untilSucceeds(server, 'a start without the data', up)
  assert.is.not(await findMachine('redis'), machine)
  const host = hosts.find(({ name }) => name === machine) as Machine
  const findFiles = 'find "$(docker info -f {{.DockerRootDir}})/flotilla-files" -name appendonlydir'
  assert.match(await on(host, findFiles), 'appendonlydir')

  await flotilla(`uncordon ${machine}`)
  assert.match(
    await flotilla('compose down -v'),
    /kept the data of the volume mariadb-lib on m\d until .*volume revert/,
  )
})

test.run()
