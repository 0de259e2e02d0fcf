// deadline: 1200 s
/** Follows the README, the guide for a web application, and the guide for replacing its database's dead host. */
import { copyFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { type Pebble, startPebble } from '../../integration/acme/pebble.ts'
import { type Storage, startS3 } from '../../support/backups/backup-repository.ts'
import { readPage } from '../../support/clients/manual.ts'
import { send } from '../../support/ingress/objects.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { removeTempDirs } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { preparePowerFleet } from '../power/fleet.ts'
import { expectNoFailedRequest } from './client.ts'
import { GUIDE_REQUIREMENTS, type ReadmeFleet, startReadmeFleet } from './fleet.ts'
import { type Guide, openGuide } from './guide.ts'
import { buildPostgresImage, downloadPostgres } from './images.ts'

await preparePowerFleet(downloadPostgres)
const test = suiteOf('a web application and a dead host', { needs: [...GUIDE_REQUIREMENTS, 'pebble', 'seaweedfs'] })
const step = scenario(test)
const ORDERS = 'https://shop.example/orders'
const WAIT_TIMEOUT_MS = 120_000

let fleet: ReadmeFleet
let pebble: Pebble
let storage: Storage
let application: Guide
let replacement: Guide

/** Lists the orders through a host, after adding `item` if it is given. */
async function requestOrders(host: string, item?: string): Promise<string[]> {
  const post = item === undefined ? {} : { method: 'POST', body: item }
  const { status, body } = await send(fleet.address(host), ORDERS, {
    ca: pebble.root,
    rejectUnauthorized: true,
    ...post,
  })
  assert.is(status, 200, body)
  return body.split('\n').filter(Boolean)
}

test.after(async () => {
  for (const fixture of [storage, pebble, fleet]) await fixture?.[Symbol.asyncDispose]()
  removeTempDirs()
})

step("the README's fleet starts", async () => {
  fleet = await startReadmeFleet()
  await buildPostgresImage(fleet.docker)
  await fleet.run('docker save postgres:17 | flotilla image load -')

  pebble = await startPebble({ host: fleet.gateway, httpPort: 80, lifetimeSeconds: 90 * 86_400 })
  await pebble.resolve('shop.example', fleet.address('host2'))
  fleet.pointCurlAt('host2', pebble.root)
  storage = await startS3(fleet.gateway)
  copyFileSync(storage.flags.at(-1) ?? '', join(fleet.hosts.directory, 's3.env'))
  const values = new Map([
    ['https://ca.example/directory', `${pebble.directory} --ca-bundle ${pebble.caFile}`],
    ['s3:https://s3.example/backups', storage.url],
  ])
  application = openGuide(
    'guides/web-application.md',
    fleet.hosts.directory,
    await fleet.createTenantRunner('shop', values),
  )
  replacement = openGuide('guides/replace-host.md', fleet.hosts.directory, await fleet.createRunner(values))
})

step('an order that is placed over HTTPS is stored in PostgreSQL', async () => {
  // The second guide expects the database on host1, which is also the kubeconfig's first server.
  await fleet.run('kubectl cordon host2 host3')
  await application.follow('Run the database')
  await fleet.run('kubectl uncordon host2 host3')
  await application.follow('Run the application')
  await application.follow('Serve HTTPS')
  assert.is(await fleet.run("kubectl exec -n shop db-0 -- psql -U postgres -Atc 'SELECT item FROM orders'"), 'anchor')
})

step('a restore brings the dropped table back', async () => {
  await application.follow('Back up')
  await application.follow('Restore')
  assert.equal(await requestOrders('host3'), ['anchor'])
})

step('no request fails during the release of a new version', async () => {
  await expectNoFailedRequest(fleet, { url: ORDERS, ca: pebble.root }, () =>
    application.follow('Release a new version'),
  )
  const image = 'flotilla.invalid/shop/shop:2'
  const listImages = "kubectl get pods -n shop -l app=web -o jsonpath='{.items[*].spec.containers[*].image}'"
  await until(async () => (await fleet.run(listImages)) === `${image} ${image}`, {
    what: 'the old pods to exit',
    timeoutMs: WAIT_TIMEOUT_MS,
  })
  application.assertComplete()
})

step("after the database's host dies, a restore brings back the orders of the last backup", async () => {
  await fleet.hosts.machine('host1').kill()
  await replacement.follow('See what is down')
  await replacement.follow('Remove the host')
  await replacement.follow('Restore its volumes')
  assert.equal(await requestOrders('host3', 'buoy'), ['anchor', 'buoy'])
})

step('the new host is a server, and serves the application', async () => {
  await fleet.createHost('host4')
  await replacement.follow('Add the new host')
  replacement.assertComplete()
  const orders = await until(() => requestOrders('host4'), { what: 'the orders on host4', timeoutMs: WAIT_TIMEOUT_MS })
  assert.equal(orders, ['anchor', 'buoy'])
  assert.equal((await fleet.run('kubectl get nodes -o name')).match(/host\d/g), ['host2', 'host3', 'host4'])
  await fleet.run('flotilla volume backup pvc/data-db-0 -n shop')
})

step("the manual's restore test starts PostgreSQL on a backup", async () => {
  const policies = readPage('operations/backup.md').match(/(?<=```yaml\n)[^`]*/g) ?? []
  const policy = policies.find((text) => text.includes('pg_ctl'))
  await fleet.run(`flotilla apply -f - <<'END'\n${policy}END`)
  assert.match(await fleet.run('flotilla volume check pvc/data-db-0 -n shop'), 'server started')
})

test.run()
