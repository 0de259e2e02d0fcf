// deadline: 300 s
/** A tenant's project whose services share volumes: it is imported, exposed, backed up, drained and restored. */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Pod, Service } from '../../../crds/index.ts'
import { createTenant } from '../../support/auth/team.ts'
import { writeProject } from '../../support/compose/compose.ts'
import { claimWorkloads } from '../../support/lab/claim-workloads.ts'
import { BUSYBOX } from '../../support/pods/dockerd.ts'
import { importBusyboxScript } from '../../support/pods/import-busybox.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until } from '../../support/until.ts'
import { type BackupLab, commandsAs, DATA_REQUIREMENTS, SLOW, startBackupLab } from '../data/lab.ts'

/** `early` starts first and mounts only a new volume, while `db` mounts only the imported directory. */
const COMPOSE_FILE = `
x-server: &server
  image: ${BUSYBOX}
  command: [sh, -c, "httpd -p 9000 -h /; exec httpd -f -p 8000 -h /"]
  init: true
services:
  early: {<<: *server, volumes: ["cache:/cache"]}
  db: {<<: *server, volumes: ["./data:/data"], depends_on: [early]}
  web: {<<: *server, volumes: ["./data:/data:ro", "cache:/cache"], depends_on: [db], expose: ["8000"]}
volumes: {cache: {}}
`
const PODS = ['early-0', 'db-0', 'web-0']
const inShop = { namespace: 'shop' }

const test = suiteOf('a Compose project with shared volumes', { needs: [...DATA_REQUIREMENTS, 'compose'] })
const step = scenario(test)
let lab: BackupLab
let tenant: ReturnType<typeof commandsAs>
let file: string

test.before(async () => {
  file = join(writeProject('shop', { 'compose.yaml': COMPOSE_FILE, 'data/PG_VERSION': '17' }), 'compose.yaml')
  lab = await startBackupLab()
  tenant = commandsAs(await createTenant(lab.product, 'shop'))
  await Promise.all(lab.machines.map((machine) => lab.on(machine, importBusyboxScript(BUSYBOX))))
})
test.after(() => lab?.[Symbol.asyncDispose]())

const inPod = (pod: string, script: string) => lab.kubectl('exec', '-n', 'shop', pod, '--', 'sh', '-c', script)

async function expectPodsOn(machine: string): Promise<void> {
  for (const pod of PODS) await claimWorkloads(lab.admin, 'shop').readyPod(pod, machine)
}

step('the database is refused, and the command in the refusal lets the project start on its data', async () => {
  const { code, stderr } = await tenant.attempt('apply -f', file)
  assert.is(code, 1)
  const [, command = ''] = /"flotilla (volume import [^"]+)"/.exec(stderr) ?? []
  await tenant.run(command, '--machine', 'm2')
  await tenant.run('apply --wait -f', file)
  await expectPodsOn('m2')
  assert.is((await inPod('web-0', 'cat /data/PG_VERSION')).trim(), '17')
})

step('flotilla expose opens only its own port to the other machine', async () => {
  await tenant.run('expose service/web -n shop --host shop.example')
  const service = await lab.admin.get(Service, 'web-http', inShop)
  const pod = await lab.admin.get(Pod, 'web-0', inShop)
  const request = (address: string) => lab.on('m1', `busybox wget -qO- http://${address}/data/PG_VERSION 2>&1 || true`)
  await until(async () => (await request(`${service.spec.clusterIP}`)) === '17', { what: 'the exposed port', ...SLOW })
  assert.match(await request(`${pod.status?.podIP}:9000`), 'Connection refused')
})

step('a drain moves all services with their volumes, and the next apply changes nothing', async () => {
  await inPod('early-0', 'echo first >/cache/file')
  await lab.run('drain m2 --move-volumes')
  await expectPodsOn('m1')
  assert.is((await inPod('web-0', 'cat /data/PG_VERSION /cache/file')).trim(), '17first')
  assert.not.match(await tenant.run('apply --wait -f', file), /configured|created/)
})

step('a restore brings back the files of a backup', async () => {
  await tenant.run('volume backup pvc/cache -n shop')
  await inPod('early-0', 'echo second >/cache/file')
  await tenant.run('volume restore pvc/cache -n shop --yes')
  await expectPodsOn('m1')
  assert.is((await inPod('web-0', 'cat /data/PG_VERSION /cache/file')).trim(), '17first')
})

test.run()
