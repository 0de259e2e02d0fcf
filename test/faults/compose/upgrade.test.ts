// deadline: 900 s
/** A project that release 0.4.0 deployed is taken over by this build, on upgraded hosts. */
import { copyFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import type { Lab, Machine } from '../../../bin/lab/index.ts'
import { writeFiles } from '../../support/compose/compose.ts'
import { COMPOSE_FLEET_REQUIREMENTS } from '../../support/compose/compose-fleet.ts'
import {
  installHosts,
  on,
  openSilentLab,
  untilSucceeds,
  untilUpgraded,
  upgradeHost,
} from '../../support/lab/release-hosts.ts'
import { commandPath, suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { removeTempDirs, tempDir } from '../../support/temp-dir.ts'

const PROJECT = `name: shop
x-server: &server
  image: busybox:1
  restart: unless-stopped
  command: [sh, -c, "trap 'exit 0' TERM; sleep 9999 & wait"]
services:
  db: {<<: *server, restart: on-failure, volumes: ["db_data:/data"]}
  uploads: {<<: *server, volumes: ["./uploads:/data"]}
  cache: {<<: *server, init: true, tmpfs: [/scratch], volumes: [/data]}
  proxy: {<<: *server, volumes: ["./site.conf:/site.conf:ro"], ports: ["8080:80"]}
  web: {<<: *server, depends_on: {migrate: {condition: service_completed_successfully}}}
  migrate: {image: "busybox:1", command: [sh, -c, "echo migrated >>/data/schema"], volumes: ["db_data:/data"]}
volumes: {db_data: {}}
`
const STATEFUL = ['db', 'uploads', 'cache']
const SERVERS = [...STATEFUL, 'proxy', 'web']

const test = suiteOf('a Compose project from 0.4.0', {
  needs: [...COMPOSE_FLEET_REQUIREMENTS, 'kubectl', 'git history'],
})
const step = scenario(test)
let lab: Lab
let hosts: Machine[]

/** Without a Docker, the command sends no local image. */
const IN_PROJECT = 'cd /opt/shared/shop; export PATH=/opt/shared:$PATH DOCKER_HOST=unix:///absent.sock'
const flotilla = (line: string) => on(hosts[0] as Machine, `${IN_PROJECT}; flotilla ${line} 2>&1`)

/** A mark outside the volumes lasts as long as its container. */
async function markContainers(): Promise<void> {
  for (const name of SERVERS) await flotilla(`exec service/${name} -n shop -- sh -c 'echo same >/mark'`)
}

async function listRestarted(): Promise<string[]> {
  const restarted: string[] = []
  for (const name of SERVERS) {
    if ((await flotilla(`compose exec -T ${name} sh -c 'cat /mark || true'`)) !== 'same') restarted.push(name)
  }
  return restarted
}

async function expectData(): Promise<void> {
  for (const name of STATEFUL) assert.is(await flotilla(`compose exec -T ${name} cat /data/rows`), name)
}

test.after(async () => {
  await lab?.close({ removeData: true })
  removeTempDirs()
})

step('release 0.4.0 deploys the project, and an upgrade of the fleet restarts nothing', async () => {
  const shared = tempDir()
  writeFiles(shared, { 'shop/compose.yaml': PROJECT, 'shop/site.conf': 'listen 80\n' })
  // A plugin of the docker command is already in the hosts' /usr.
  const standalone = commandPath('docker-compose')
  if (standalone) copyFileSync(standalone, join(shared, 'docker-compose'))
  lab = await openSilentLab()
  hosts = await installHosts(lab, shared, '0.4.0', { hostNames: ['m1', 'm2'], isPackaged: false })
  const server = hosts[0] as Machine
  await flotilla('apply -f compose.yaml --wait')
  for (const name of STATEFUL) await flotilla(`exec service/${name} -n shop -- sh -c 'echo ${name} >/data/rows'`)
  await markContainers()
  for (const host of hosts) {
    await upgradeHost(host)
    await untilUpgraded(server, host)
    await untilSucceeds(server, `a connection to ${host.name}`, `flotilla exec ${host.name} -- true`)
  }
  assert.equal(await listRestarted(), [])
})

step('the first new apply names exactly the services that it then restarts, and keeps their data', async () => {
  const findAnnouncement = (output: string) => /that (?:will|would) restart: (.+)/.exec(output)?.[1] ?? ''
  const announcement = findAnnouncement(await flotilla('apply -f compose.yaml --dry-run'))
  assert.equal(await listRestarted(), [])

  const output = await flotilla('apply -f compose.yaml --wait')
  const [beforeFirstWrite = ''] = output.split(/ (?:configured|created|deleted)$/m)
  assert.is(findAnnouncement(beforeFirstWrite), announcement, output)
  const announced = SERVERS.filter((name) => announcement.split(', ').includes(name))
  assert.ok(announced.includes('cache'), output)
  assert.equal(await listRestarted(), announced, output)
  await expectData()
})

step('the second apply restarts nothing', async () => {
  await markContainers()
  assert.match(await flotilla('apply -f compose.yaml --wait'), 'is up to date')
  assert.equal(await listRestarted(), [])
})

step('a rollback to the apply of 0.4.0, "down" and "up" keep the data', async () => {
  await flotilla('compose rollback --wait')
  await expectData()
  await flotilla('compose down')
  await flotilla('compose up --wait')
  await expectData()
})

test.run()
