// deadline: 900 s
/** Follows "Coming from Compose" with WordPress and MariaDB: from Compose to a fleet, through a lost machine, and back. */
import { appendFileSync, copyFileSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Machine, Pod } from '../../../crds/index.ts'
import { type Pebble, startPebble } from '../../integration/acme/pebble.ts'
import { createTenant } from '../../support/auth/team.ts'
import { type Storage, startRestServer } from '../../support/backups/backup-repository.ts'
import { commandsBelow, createManualRunner, type Shell } from '../../support/clients/manual.ts'
import {
  startUserDocker,
  USER_DOCKER_REQUIREMENTS,
  type UserDocker,
  writeFiles,
} from '../../support/compose/compose.ts'
import { send } from '../../support/ingress/objects.ts'
import { claimWorkloads } from '../../support/lab/claim-workloads.ts'
import { FAULT_REQUIREMENTS, type LabFaults, labFaults } from '../../support/lab/lab-faults.ts'
import { type LabFleet, startLabFleet } from '../../support/lab/lab-fleet.ts'
import { runProcess } from '../../support/processes/process.ts'
import { BUNDLE } from '../../support/processes/product.ts'
import { commandPath, suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { createShop, expectPost, installWordPress, type Post, publishPost, type Site } from './wordpress.ts'

const test = suiteOf('coming from Compose', {
  needs: [...FAULT_REQUIREMENTS, ...USER_DOCKER_REQUIREMENTS, 'kubectl', 'haproxy', 'pebble', 'restic', 'rclone'],
})
const step = scenario(test)
const PAGE = 'getting-started/from-compose.md'
const HOST = 'shop.example'
const SLOW = { timeoutMs: 240_000 }

let user: UserDocker
let directory: string
let fleet: LabFleet
let faults: LabFaults
let pebble: Pebble
let storage: Storage
let shells: Record<string, Shell>
let survivor = 'm1'
/** The page's example values, and the actual ones. */
const values = new Map<string, string>()
const posts: Post[] = []

const follow = (heading: string) => createManualRunner(shells, values)(commandsBelow(PAGE, heading))

const oldSite: Site = (path, body) => {
  const file = join(tempDir(), 'body')
  writeFileSync(file, body ?? '')
  const data = body === undefined ? '' : `--data-binary @${file}`
  return user.onHost(`curl --silent --show-error --fail --noproxy '*' ${data} 'http://127.0.0.1:8080${path}'`)
}

/** Verifies the certificate against Pebble's root. */
const newSite: Site = async (path, body) => {
  const request = { ca: pebble.root, rejectUnauthorized: true, ...(body !== undefined && { method: 'POST', body }) }
  const response = await send(await findAddress(survivor), `https://${HOST}${path}`, request)
  assert.is(response.status, 200, `${path}: ${response.status} ${response.body.slice(0, 500)}`)
  return response.body
}

async function findAddress(machine: string): Promise<string> {
  const { status } = await fleet.product.admin.get(Machine, machine)
  return status?.addresses?.find(({ type }) => type === 'InternalIP')?.address ?? ''
}

async function expectAllPosts(site: Site): Promise<void> {
  for (const post of posts) await until(() => expectPost(site, post), { what: `the post ${post.text}`, ...SLOW })
}

async function readPodUid(name: string): Promise<string | undefined> {
  return (await fleet.product.admin.get(Pod, name, { namespace: 'shop' })).metadata.uid
}

/** The old host's shell, in the project's directory, with `flotilla` and `docker compose`. */
function createShell(kubeconfig: string): Shell {
  const home = tempDir()
  const standalone = commandPath('docker-compose')
  writeFiles(home, {
    'bin/flotilla': `#!/bin/sh\nexec '${process.execPath}' '${BUNDLE}' "$@"\n`,
    ...(standalone && { 'docker/cli-plugins/docker-compose': `#!/bin/sh\nexec '${standalone}' "$@"\n` }),
  })
  const env = {
    ...user.env,
    PATH: `${home}/bin:${process.env.PATH}`,
    DOCKER_CONFIG: `${home}/docker`,
    KUBECONFIG: kubeconfig,
  }
  return async (command) => {
    const argv = ['bash', '-o', 'pipefail', '-c', `exec 2>&1; ${command}`]
    const { code, stdout } = await runProcess(argv, { cwd: directory, env, ...SLOW })
    console.log(`$ ${command}\n${stdout}`)
    return { code: code ?? 1, output: stdout }
  }
}

test.after(async () => {
  await faults?.restore()
  for (const fixture of [fleet, storage, pebble, user]) await fixture?.[Symbol.asyncDispose]()
})

step('WordPress runs under Compose, and gets a post with an attachment', async () => {
  user = await startUserDocker()
  directory = await createShop(user)
  await user.compose(directory, ['up', '--wait'], SLOW)
  await until(() => oldSite('/wp-admin/install.php'), { what: 'the installer', ...SLOW })
  await installWordPress(oldSite)
  posts.push(await publishPost(oldSite))
  await expectAllPosts(oldSite)
})

step('the fleet is prepared, and the dry run sends nothing', async () => {
  fleet = await startLabFleet(2, ['--lease-duration', '30s'])
  faults = labFaults(fleet.product)
  const tenant = await createTenant(fleet.product, 'shop')
  shells = { '': createShell(tenant.kubeconfig), admin: createShell(fleet.product.kubeconfig) }
  storage = await startRestServer(await fleet.on('m1', "getent hosts up.flotilla.internal | cut -d' ' -f1"))
  copyFileSync(storage.flags.at(-1) ?? '', join(directory, 's3.env'))
  values.set('s3:https://s3.example/backups', storage.url)
  pebble = await startPebble({ httpPort: 80, lifetimeSeconds: 86_400 })
  values.set('https://ca.example/directory', `${pebble.directory} --ca-bundle ${pebble.caFile}`)

  const page = readFileSync(join(import.meta.dirname, '../../../docs/getting-started/from-compose.md'), 'utf8')
  const line = page.split('\n').find((text) => text.startsWith('    x-flotilla:'))
  const file = join(directory, 'compose.yaml')
  writeFileSync(file, readFileSync(file, 'utf8').replace('  web:\n', `  web:\n${line}\n`))
  await follow('Prepare while the old site runs')
  for (const machine of fleet.machines) assert.not.match(await fleet.on(machine, 'docker images'), 'shop')
  assert.is(await fleet.kubectl('get', 'all,pvc,secrets,ingresses', '-n', 'shop', '-o', 'name'), '')
})

step('the fleet serves the same post over HTTPS, and accepts another', async () => {
  await follow('Move the data')
  await pebble.resolve(HOST, await findAddress('m1'))
  const [apply, ...backups] = commandsBelow(PAGE, 'Deploy')
  const run = createManualRunner(shells, values)
  await run(apply ? [apply] : [])
  await expectAllPosts(newSite)
  posts.push(await publishPost(newSite))
  await run(backups)
})

step('an update restarts only the service that was rebuilt', async () => {
  const database = await readPodUid('db-0')
  appendFileSync(join(directory, 'web/wp-config.php'), "header('X-Release: 2');\n")
  await follow('Update')
  const hasRelease = async () => (await send(await findAddress('m1'), `https://${HOST}/`)).headers['x-release'] === '2'
  await until(hasRelease, { what: 'the new release' })
  assert.is(await readPodUid('db-0'), database)
})

step("after the database's machine is destroyed, a restore brings both posts back", async () => {
  const { machine, path } = await claimWorkloads(fleet.product.admin, 'shop').locate('db-data')
  // The lab boots a killed machine again, so this one loses its data and freezes for good.
  await faults.inside(machine, `systemctl stop flotilla-agent; docker kill $(docker ps -q); rm -r ${path}`, SLOW)
  await faults.freeze(machine)
  survivor = machine === 'm1' ? 'm2' : 'm1'
  values.set('remove m1', `remove ${machine}`)
  await follow('When a machine is lost')
  await expectAllPosts(newSite)
  posts.push(await publishPost(newSite))
})

step('the project returns to Compose with all three posts', async () => {
  await follow('Go back')
  await expectAllPosts(oldSite)
  await expectPost(oldSite, await publishPost(oldSite))
})

test.run()
