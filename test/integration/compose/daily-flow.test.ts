/** The main flow of `flotilla compose` for a tenant. The extended `commands.test.ts` has the details. */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { createTenant, type TestUser } from '../../support/auth/team.ts'
import { type CommandResult, runCommand } from '../../support/clients/cli.ts'
import { USER_DOCKER_REQUIREMENTS, writeFiles, writeProject } from '../../support/compose/compose.ts'
import { BUSYBOX } from '../../support/pods/dockerd.ts'
import { startPodFleet } from '../../support/pods/pod-fleet.ts'
import type { PodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suiteOf('a Compose project from up to down', { needs: USER_DOCKER_REQUIREMENTS })
const step = scenario(test)
// An apply must not look for images in the host's own Docker.
process.env.DOCKER_HOST = `unix://${join(tempDir(), 'no-docker.sock')}`

const COMPOSE_FILE = `
services:
  web: {image: "${BUSYBOX}", pull_policy: never, command: sleep 9999, stop_signal: KILL}
  seed: {image: "${BUSYBOX}", pull_policy: never, command: echo seeded, restart: "no", profiles: [tools], depends_on: [web]}
`
let fleet: PodMachine
let tenant: TestUser
let directory: string

async function compose(line: string, selection = ['--project-directory', directory]): Promise<CommandResult> {
  const result = await runCommand(['compose', ...selection, ...line.split(' ')], tenant)
  assert.is(result.code, 0, `${line}: ${result.stderr}`)
  return result
}

test.before(async () => {
  fleet = await startPodFleet()
  tenant = await createTenant(fleet.server, 'shop')
  directory = writeProject('shop', { 'compose.yaml': COMPOSE_FILE })
})
test.after(async () => fleet?.[Symbol.asyncDispose]())

step('up, logs, exec and run work by service name', async () => {
  assert.match((await compose('--profile tools up -d')).stderr, /^service web created$/m)
  assert.match((await compose('logs -f seed')).stdout, /^seed-1 +\| seeded\n$/)
  assert.is((await compose('exec -u 7 web id -u')).stdout, '7\n')
  const { stdout, stderr } = await compose('run --rm web echo once')
  assert.is(stdout, 'once\n')
  assert.not.match(stderr, 'would start')
})

step('completion offers the services, also after the flags of a subcommand', async () => {
  for (const line of ['logs -f w', 'exec -u root w'])
    assert.is((await runCommand(`__complete -- compose -p shop ${line}`.split(' '), tenant)).stdout, 'web\n')
})

step('stop and restart skip an inactive profile, and logs explains its empty output', async () => {
  const task = (await compose('ps -aq seed')).stdout
  assert.match((await compose('stop')).stderr, 'service seed skipped; it needs --profile tools')
  assert.match((await compose('logs web')).stderr, 'add --since 7d to include removed containers')
  await compose('restart', ['-p', 'shop'])
  assert.match((await compose('logs web')).stderr, 'the current containers have no matching output')
  assert.is((await compose('ps -aq seed')).stdout, task)
  writeFiles(directory, { '.env': 'COMPOSE_PROFILES=debug,tools' })
  assert.match((await compose('start')).stderr, 'service seed started')
})

step('down needs only the name, and deletes dependents first', async () => {
  assert.match((await compose('down -v', ['-p', 'shop'])).stderr, /service seed deleted.*service web deleted/s)
  assert.is((await compose('ps -aq')).stdout, '')
})

test.run()
