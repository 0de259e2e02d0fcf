// deadline: 400 s
/** `flotilla apply` builds on the user's Docker, and the machines run the result without a registry. */
import * as assert from 'uvu/assert'
import { Deployment } from '../../../crds/index.ts'
import { createTenant, type TestUser } from '../../support/auth/team.ts'
import {
  startUserDocker,
  USER_DOCKER_REQUIREMENTS,
  type UserDocker,
  writeFiles,
  writeProject,
} from '../../support/compose/compose.ts'
import { type LabFleet, startLabFleet } from '../../support/lab/lab-fleet.ts'
import { flotilla } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('builds of a Compose project', {
  needs: ['lab', 'nftables', 'kubectl', ...USER_DOCKER_REQUIREMENTS],
})
const step = scenario(test)
const SLOW = { timeoutMs: 180_000 }
const FILES = {
  'compose.yaml': `services:
  web: {build: ., stop_grace_period: 1s}
  worker: {image: shop-web, stop_grace_period: 1s}
  tool: {image: "busybox:1", command: sleep 9999, stop_grace_period: 1s}
`,
  Dockerfile: 'FROM busybox:1\nCOPY release /\nCMD ["sleep", "9999"]\n',
  release: 'first',
}

let user: UserDocker
let fleet: LabFleet
let tenant: TestUser
let directory: string

/** Returns both output streams. */
async function apply(flags: readonly string[] = [], env = user.env): Promise<string> {
  const options = { kubeconfig: tenant.kubeconfig, cwd: directory, env, ...SLOW }
  const { code, stdout, stderr } = await flotilla(['apply', '-f', 'compose.yaml', '--wait', ...flags], options)
  assert.is(code, 0, stdout + stderr)
  return stdout + stderr
}

function expectRelease(service: string, release: string): Promise<unknown> {
  const read = () => fleet.kubectl('exec', '-n', 'shop', `deployment/${service}`, '--', 'cat', '/release')
  return until(async () => (await read()) === release, { what: `${service} to run the ${release} release`, ...SLOW })
}

async function readGenerations(): Promise<Record<string, unknown>> {
  const { items } = await fleet.product.admin.list(Deployment, { namespace: 'shop' })
  return Object.fromEntries(items.map(({ metadata }) => [metadata.name, metadata.generation]))
}

test.before(async () => {
  user = await startUserDocker()
  fleet = await startLabFleet(1, ['--lease-duration', '30s'])
  tenant = await createTenant(fleet.product, 'shop')
  directory = writeProject('shop', FILES)
})
test.after(async () => {
  for (const fixture of [fleet, user]) await fixture?.[Symbol.asyncDispose]()
})

step("the services run the build, and no additional name stays on the user's Docker", async () => {
  assert.match(await apply(), 'sending')
  await expectRelease('web', 'first')
  await expectRelease('worker', 'first')
  assert.not.match(await user.docker(['images']), 'flotilla.invalid')
})

step('an unchanged project sends nothing, and keeps its builds while Docker is stopped', async () => {
  assert.not.match(await apply(), /sending|configured/)
  const output = await apply(['--no-build'], { ...user.env, DOCKER_HOST: `unix://${directory}/stopped.sock` })
  assert.match(output, 'service tool keeps its deployed build')
  assert.equal(await readGenerations(), { tool: 1, web: 1, worker: 1 })
})

step('a rebuilt image rolls out to its services, and a rollback finds the old one', async () => {
  writeFiles(directory, { release: 'second' })
  assert.match(await apply(), 'sending shop-web:latest\n')
  await expectRelease('web', 'second')
  await expectRelease('worker', 'second')
  assert.equal(await readGenerations(), { tool: 1, web: 2, worker: 2 })
  await fleet.kubectl('rollout', 'undo', '-n', 'shop', 'deployment/web')
  await expectRelease('web', 'first')
})

step('the tenant deletes the project', async () => {
  const options = { kubeconfig: tenant.kubeconfig, cwd: directory, env: user.env, ...SLOW }
  const { code, stderr } = await flotilla(['delete', '-f', 'compose.yaml'], options)
  assert.is(code, 0, stderr)
  assert.equal(await readGenerations(), {})
})

test.run()
