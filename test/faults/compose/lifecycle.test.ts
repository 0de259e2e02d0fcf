// deadline: 400 s
/** What happens to a tenant's Compose project when it is applied again, changed, disrupted and deleted. */
import * as assert from 'uvu/assert'
import { Pod } from '../../../crds/index.ts'
import { createTenant, type TestUser } from '../../support/auth/team.ts'
import { startUserDocker, type UserDocker, writeFiles, writeProject } from '../../support/compose/compose.ts'
import {
  COMPOSE_FLEET_REQUIREMENTS,
  type ComposeFleet,
  recordWrites,
  runInContainer,
  startComposeFleet,
} from '../../support/compose/compose-fleet.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { BUSYBOX } from '../../support/pods/dockerd.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until } from '../../support/until.ts'
import { buildProbeImages, PROBE_IMAGE } from './probe.ts'

moveToOwnNetwork()

const PROJECT = 'shop'
const SERVICES = ['db', 'web', 'worker', 'built']

const COMPOSE_FILE = `
services:
  db:
    image: ${PROBE_IMAGE}
    entrypoint: [sh, /writer.sh]
    environment: { VERSION: '\${DB_VERSION:-1}' }
    volumes: ['data:/srv/data', './writer.sh:/writer.sh:ro']
    healthcheck: { test: test -e /tmp/writing, interval: 1s, retries: 60 }
  web:
    image: ${PROBE_IMAGE}
    depends_on:
      db: { condition: service_healthy }
    ports: ['18080:8080']
    volumes: ['./web.conf:/etc/web.conf:ro']
  worker:
    image: ${PROBE_IMAGE}
    env_file: worker.env
  built:
    build: built
    init: true
volumes:
  data:
`

/** Logs the ID of its run. After SIGTERM it keeps writing for longer than a replacement takes to start. */
const WRITER = `run=$(cat /proc/sys/kernel/random/uuid)
remaining=-1
trap 'remaining=25' TERM
while [ $remaining != 0 ]; do
  echo "$run writes" >>/srv/data/log
  touch /tmp/writing
  [ $remaining -lt 0 ] || remaining=$((remaining - 1))
  sleep 0.2
done
echo "$run stops" >>/srv/data/log
`

const test = suiteOf('a Compose project on a fleet', { needs: COMPOSE_FLEET_REQUIREMENTS })
const step = scenario(test)
let user: UserDocker
let fleet: ComposeFleet
let tenant: TestUser
let directory: string

test.before(async () => {
  user = await startUserDocker()
  const archive = await buildProbeImages(user)
  fleet = await startComposeFleet(user.env)
  await fleet.run(['image', 'load', archive])
  tenant = await createTenant(fleet.product, PROJECT)
  directory = writeProject(PROJECT, {
    'compose.yaml': COMPOSE_FILE,
    'writer.sh': WRITER,
    'web.conf': 'first',
    'worker.env': 'MODE=first',
    'built/Dockerfile': `FROM ${BUSYBOX}\nCOPY version /\nCMD ["sleep", "86400"]\n`,
    'built/version': 'first',
  })
})
test.after(async () => {
  await fleet?.[Symbol.asyncDispose]()
  await user?.[Symbol.asyncDispose]()
})

const runAsTenant = (...args: string[]) => fleet.run(args, { cwd: directory, kubeconfig: tenant.kubeconfig })
const apply = () => runAsTenant('apply', '-f', 'compose.yaml', '--wait', '--min-ready=1s')
const runIn = async (service: string, script: string) => runInContainer(await fleet.container(PROJECT, service), script)
const listContainerIds = () => Promise.all(SERVICES.map(async (name) => (await fleet.container(PROJECT, name)).id))

async function listWrites(): Promise<string[]> {
  const { writes } = await recordWrites(fleet.product.admin, fleet.product.dataDir, apply, tenant.name)
  return writes.map(({ verb, resource, subresource, name }) => [verb, resource, subresource, name].join(' '))
}

/** Changes the files, applies the project, and returns the services whose container was replaced. */
async function applyChange(files: Record<string, string>): Promise<string[]> {
  const before = await listContainerIds()
  writeFiles(directory, files)
  await apply()
  const after = await listContainerIds()
  return SERVICES.filter((_, index) => before[index] !== after[index])
}

/** Asserts that each run of the writer stopped before the next one wrote. */
async function assertSequentialRuns(count: number): Promise<void> {
  const lines = (await runIn('db', 'uniq /srv/data/log')).split('\n')
  const runs = [...new Set(lines.map((line) => line.split(' ')[0]))]
  assert.is(runs.length, count, lines.join('\n'))
  assert.equal(lines, runs.flatMap((run) => [`${run} writes`, `${run} stops`]).slice(0, -1))
}

step('the first apply writes objects and sends the built image', async () => {
  const writes = await listWrites()
  assert.match(writes.join('\n'), / statefulsets /)
  assert.match(writes.join('\n'), / images /)
  await assertSequentialRuns(1)
})

step('an unchanged project writes nothing, sends no image and restarts nothing', async () => {
  const before = await listContainerIds()
  assert.equal(await listWrites(), [])
  assert.equal(await listContainerIds(), before)
})

step('a changed variable restarts only its service', async () => {
  assert.equal(await applyChange({ 'worker.env': 'MODE=second' }), ['worker'])
  assert.is(await runIn('worker', 'echo $MODE'), 'second')
})

step('a client that has resolved a name once reaches the replaced pod, as a proxy must', async () => {
  const address = await runIn('web', "ping -c 1 -W 1 worker | grep -m 1 -o '[0-9]*[.][0-9.]*'")
  assert.equal(await applyChange({ 'worker.env': 'MODE=second\nNAME=replaced' }), ['worker'])
  const responds = async () => (await runIn('web', `nc -w 2 ${address} 9090 </dev/null`)) === 'replaced:9090'
  await until(responds, { what: `the new pod responds at ${address}` })
  assert.is.not((await fleet.container(PROJECT, 'worker')).address, address)
})

step('a changed file restarts only the service that mounts it', async () => {
  assert.equal(await applyChange({ 'web.conf': 'second' }), ['web'])
  assert.is(await runIn('web', 'cat /etc/web.conf'), 'second')
})

step('a rebuilt image restarts only its service', async () => {
  assert.equal(await applyChange({ 'built/version': 'second' }), ['built'])
  assert.is(await runIn('built', 'cat /version'), 'second')
})

step('an update never has two writers, and does not restart dependents', async () => {
  await runIn('db', 'rm /srv/data/seed')
  assert.equal(await applyChange({ '.env': 'DB_VERSION=2' }), ['db'])
  await assertSequentialRuns(2)
  assert.is(await runIn('db', 'test -e /srv/data/seed || echo filled once'), 'filled once')
})

step("a deleted pod's replacement waits until it has stopped writing", async () => {
  const { pod, id } = await fleet.container(PROJECT, 'db')
  await fleet.product.admin.delete(Pod, pod.metadata.name, { namespace: PROJECT })
  const isReplaced = async () =>
    (await fleet.container(PROJECT, 'db')).id !== id && (await runIn('db', 'ls /tmp')) === 'writing'
  await until(isReplaced, { what: 'the new pod writes', timeoutMs: 60_000 })
  await assertSequentialRuns(3)
})

step('"delete -f" keeps the data, and an apply right after it has one writer', async () => {
  await runAsTenant('delete', '-f', 'compose.yaml')
  for (const service of SERVICES) {
    const isStopping = async () => (await fleet.containers(PROJECT, service)).length === 0
    await until(isStopping, { what: `${service} stops`, timeoutMs: 30_000 })
  }
  await apply()
  await assertSequentialRuns(4)
})

test.run()
