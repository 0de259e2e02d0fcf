// deadline: 1500 s
/** A tenant deploys Django with a worker, a migration, PostgreSQL and nginx from two checkouts, while orders arrive. */
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { architecture } from '../../../crds/kubernetes/node-labels.ts'
import { createTenant } from '../../support/auth/team.ts'
import { startUserDocker, type UserDocker, writeFiles, writeProject } from '../../support/compose/compose.ts'
import {
  COMPOSE_FLEET_REQUIREMENTS,
  type ComposeFleet,
  startComposeFleet,
} from '../../support/compose/compose-fleet.ts'
import type { Packages } from '../../support/lab/debian-packages.ts'
import { importDebianImage } from '../../support/pods/debian-image.ts'
import { tolerateSlowHost } from '../../support/processes/slow-host.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until } from '../../support/until.ts'
import { buildNginxImages, buildPostgresImage } from '../guides/images.ts'

const DJANGO: Packages = {
  name: 'compose-django',
  suite: 'bookworm',
  architecture: architecture(process.arch),
  packages: ['python3-django', 'python3-gunicorn', 'python3-psycopg2', 'busybox'],
}
const DEPLOYMENTS = 10
const OPERATION_TIMEOUT_MS = 1_500_000
const TIMEOUT_MS = 30_000

tolerateSlowHost()

const test = suiteOf('deployments of a Compose project', { needs: COMPOSE_FLEET_REQUIREMENTS })
const step = scenario(test)
let user: UserDocker
let fleet: ComposeFleet
let kubeconfig: string
let laptop: string
let pipeline: string
let acknowledgedOrders = 0

async function compose(cwd: string, ...args: string[]): Promise<string> {
  return (await fleet.run(['compose', ...args], { cwd, kubeconfig })).stdout.trim()
}

function checkOut(name: string): string {
  const directory = writeProject(name, { '.env': 'DB_PASSWORD=correct-horse\n' })
  cpSync(join(import.meta.dirname, 'orders'), directory, { recursive: true })
  return directory
}

function commitRelease(release: number): void {
  const migration = `from django.db import migrations
class Migration(migrations.Migration):
    dependencies = [("shop", "release_${release - 1}")]
    operations = [migrations.RunSQL("ALTER TABLE orders ADD release_${release} boolean")]
`
  for (const checkout of [laptop, pipeline])
    writeFiles(checkout, { 'app/RELEASE': `${release}\n`, [`app/shop/migrations/release_${release}.py`]: migration })
}

/** Returns the release that took the order. */
async function placeOrder(address = fleet.machines[0]?.address): Promise<number> {
  const request = { method: 'POST', headers: { connection: 'close' }, signal: AbortSignal.timeout(TIMEOUT_MS) }
  const response = await fetch(`http://${address}:8080/orders`, request)
  const body = await response.text()
  if (!response.ok) throw new Error(`status ${response.status}`)
  acknowledgedOrders++
  return Number(body)
}

/** Two clients for each machine place orders, without retries, while `operation` runs. */
async function expectNoFailedOrder(operation: () => Promise<unknown>): Promise<void> {
  const failures: string[] = []
  const ordersBefore = acknowledgedOrders
  let isFinished = false
  const clients = [...fleet.machines, ...fleet.machines].map(async ({ name, address }) => {
    const sample = async (): Promise<boolean> => {
      await placeOrder(address).catch((error) => failures.push(`${new Date().toISOString()} ${name}: ${error}`))
      return isFinished
    }
    await until(sample, { what: 'the operation has finished', timeoutMs: OPERATION_TIMEOUT_MS })
  })
  try {
    await operation()
  } finally {
    isFinished = true
    await Promise.all(clients)
  }
  console.log(`${acknowledgedOrders - ordersBefore} orders succeeded, and ${failures.length} failed`)
  assert.equal(failures, [])
}

test.after(async () => {
  for (const resource of [fleet, user]) await resource?.[Symbol.asyncDispose]()
})

step('the first deployment serves on every machine', async () => {
  user = await startUserDocker()
  await buildPostgresImage(user)
  await buildNginxImages(user, ['1'])
  await importDebianImage(user, 'debian-django', [DJANGO])
  fleet = await startComposeFleet(user.env)
  kubeconfig = (await createTenant(fleet.product, 'orders')).kubeconfig
  laptop = checkOut('laptop')
  pipeline = checkOut('pipeline')
  await compose(laptop, 'up', '--wait')
  for (const { address } of fleet.machines) assert.is(await placeOrder(address), 0)
})

step('ten deployments from alternating checkouts fail no order, and restart neither PostgreSQL nor nginx', async () => {
  const listUnchanged = () =>
    Promise.all(['db', 'proxy'].map(async (name) => (await fleet.container('orders', name)).id))
  const before = await listUnchanged()
  await expectNoFailedOrder(async () => {
    for (let release = 1; release <= DEPLOYMENTS; release++) {
      commitRelease(release)
      await compose(release % 2 === 0 ? laptop : pipeline, 'up', '--build', '--wait')
      assert.is(await placeOrder(), release)
    }
  })
  assert.equal(await listUnchanged(), before)
})

step('the other checkout rolls the last deployment back', async () => {
  await expectNoFailedOrder(() => compose(pipeline, 'rollback', '--wait'))
  assert.is(await placeOrder(), DEPLOYMENTS - 1)
})

step('a migration runs by hand before its release is deployed', async () => {
  commitRelease(DEPLOYMENTS + 1)
  await expectNoFailedOrder(async () => {
    const output = await compose(
      laptop,
      'run',
      '--rm',
      '--build',
      '--no-deps',
      'web',
      'python3',
      '-m',
      'django',
      'migrate',
    )
    assert.match(output, `Applying shop.release_${DEPLOYMENTS + 1}... OK`)
  })
  assert.is(await placeOrder(), DEPLOYMENTS - 1)
})

step('both checkouts deploy at the same time', async () => {
  await expectNoFailedOrder(() => Promise.all([laptop, pipeline].map((cwd) => compose(cwd, 'up', '--wait'))))
  assert.is(await placeOrder(), DEPLOYMENTS + 1)
})

step('the worker has shipped every acknowledged order', async () => {
  const query = ['psql', '-U', 'postgres', '-Atc', 'SELECT count(*) FROM orders WHERE shipped']
  const isComplete = async () => Number(await compose(laptop, 'exec', '-T', 'db', ...query)) === acknowledgedOrders
  await until(isComplete, { what: `${acknowledgedOrders} orders are shipped`, timeoutMs: TIMEOUT_MS })
})

test.run()
