// extended, deadline: 240 s
/** `flotilla compose` as a tenant uses it, with real Compose and real containers. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { ONE_OFF_LABEL } from '../../../crds/keys/compose.ts'
import { createTenant, createUser, type TestUser } from '../../support/auth/team.ts'
import { type CommandResult, type RunningCommand, runCommand, startCommand } from '../../support/clients/cli.ts'
import { USER_DOCKER_REQUIREMENTS, writeFiles, writeProject } from '../../support/compose/compose.ts'
import { BUSYBOX } from '../../support/pods/dockerd.ts'
import { startPodFleet } from '../../support/pods/pod-fleet.ts'
import type { PodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('the daily Compose commands', { needs: USER_DOCKER_REQUIREMENTS })
const step = scenario(test)
// An apply must not look for images in the host's own Docker.
process.env.DOCKER_HOST = `unix://${join(tempDir(), 'no-docker.sock')}`

const COMPOSE_FILE = `
name: \${PROJECT:-shop}
x-server: &server
  image: ${BUSYBOX}
  pull_policy: never
  command: [sh, -c, "trap 'exit 0' TERM; echo first; echo second; sleep 9999 & wait"]
services:
  db: {<<: *server}
  web: {<<: *server, environment: {VERSION: "\${VERSION:?}"}, depends_on: [db]}
  tool: {<<: *server, profiles: [tools], depends_on: [db]}
`
let fleet: PodMachine
let tenant: TestUser
let directory: string

/** `script` is one further argument. */
function start(line: string, script?: string, stdin = ''): RunningCommand {
  const words = ['compose', '--project-directory', directory, ...line.split(' '), ...(script ? [script] : [])]
  return startCommand(words, { kubeconfig: tenant.kubeconfig, stdin })
}

async function expect(code: number, ...command: Parameters<typeof start>): Promise<CommandResult> {
  const result = await start(...command).ended
  assert.is(result.code, code, `${command[0]}: ${result.stderr}`)
  return result
}

const outputOf = async (line: string, script?: string): Promise<string> => (await expect(0, line, script)).stdout

const outcomesOf = async (line: string): Promise<string> =>
  (await expect(0, line)).stderr.replace(/^ {2}waiting.*\n/gm, '')

async function listOneOffs(kinds = 'jobs,pods,secrets'): Promise<unknown[]> {
  return JSON.parse((await runCommand(['get', kinds, '-l', ONE_OFF_LABEL, '-o', 'json'], tenant)).stdout).items
}

test.before(async () => {
  fleet = await startPodFleet({ store: 'embedded' })
  tenant = await createTenant(fleet.server, 'shop')
  directory = writeProject('checkout', { 'compose.yaml': COMPOSE_FILE, '.env': 'VERSION=1' })
})
test.after(async () => fleet?.[Symbol.asyncDispose]())

step(
  'run works before the first up, and starts only the dependencies of a service of an inactive profile',
  async () => {
    assert.is(await outputOf('run --rm tool echo -n $(HOME) $$'), '$(HOME) $$')
    assert.is(await outputOf('ps --services'), 'db\n')
  },
)

step('up names services and follows their logs, and Ctrl-C leaves them running', async () => {
  const up = start('up')
  await up.waitForOutput(/^web-1 {2}\| second$/m, { timeoutMs: 60_000 })
  const { stderr } = await up.interrupt()
  assert.match(stderr, /^service web created$.*^detached; the services keep running/ms)
  assert.not.match(stderr, /deployment|secret/)
  assert.is(await outputOf('ps --services --status running'), 'db\nweb\n')
})

step('run uses the file, passes all streams and the exit code, and changes no running service', async () => {
  writeFiles(directory, { '.env': 'VERSION=2' })
  const before = await outputOf('ps -q')
  const input = 'a line\0\r\n'.repeat(300_000)
  const { stdout, stderr } = await expect(
    3,
    'run -T -e A=b=c -w /bin web sh -c',
    'cat; echo $VERSION $A $PWD >&2; exit 3',
    input,
  )
  assert.ok(stdout === input, `${stdout.length} of ${input.length} bytes`)
  assert.is(stderr, '2 b=c /bin\n')
  assert.is(await outputOf('ps -q'), before)
  assert.equal(await listOneOffs(), [])
})

step('run hides its arguments, and leaves nothing behind after Ctrl-C or a failed start', async () => {
  const running = start('run -e PASSWORD=hunter2 web sh -c', 'trap exit TERM; echo hunter2; sleep 9999 & wait')
  await running.waitForOutput(/hunter2/, { timeoutMs: 60_000 })
  const visible = await listOneOffs('jobs,pods')
  assert.is(visible.length, 2)
  assert.not.match(JSON.stringify(visible), 'hunter2')
  assert.is((await running.interrupt()).code, 130)
  assert.match((await expect(127, 'run web no-such-program')).stderr, 'not found')
  assert.match((await expect(127, 'run -d web /no/such/program')).stderr, 'no such file')
  assert.match((await expect(126, 'run web /etc/hosts')).stderr, 'permission denied')
  assert.equal(await listOneOffs(), [])
})

step('ps and logs need no .env, and only the role view', async () => {
  rmSync(join(directory, '.env'))
  assert.is(await outputOf('logs -n 1'), 'db-1   | second\nweb-1  | second\n')
  assert.match((await expect(1, 'logs wbe')).stderr, 'no such service: wbe; the deployed services of shop are db, web')
  const viewer = await createUser(fleet.server, 'viewer', { role: 'view', namespace: 'shop' })
  const readJson = async (line: string) =>
    JSON.parse((await runCommand(`compose -p shop ${line}`.split(' '), viewer)).stdout)
  assert.is((await readJson('ps -o json')).length, 2)
  assert.is((await readJson('ps web --format json')).Name, 'shop-web-1')
  assert.is((await readJson('logs web --tail 1 -o json')).message, 'second')
})

step('exec sets the user, the variables and the directory, and can detach', async () => {
  const script = 'cat; echo $VERSION $A $PWD $(id -u); exit 4'
  assert.is((await expect(4, 'exec -it -e A=b -w /bin -u 7 web sh -c', script, 'in ')).stdout, 'in 1 b /bin 7\n')
  await expect(0, 'exec -d web sh -c', 'echo >/detached; sleep 9999')
  await until(() => outputOf('exec web cat /detached'), { what: 'the detached command' })
  assert.match((await expect(1, 'exec --index 2 web true')).stderr, 'service web has no container 2')
})

step('stop and start follow the dependencies and keep the scale, and restart replaces the containers', async () => {
  await expect(0, 'scale web=2')
  assert.is(await outcomesOf('stop -t 30'), 'service web stopped\nservice db stopped\n')
  assert.is(await outputOf('ps -q'), '')
  assert.match((await expect(1, 'exec web true')).stderr, 'service web is not running: Stopped')
  assert.is(await outcomesOf('start web'), 'service db started\nservice web started\n')
  const before = await outputOf('ps -q --status running')
  await expect(0, 'restart web')
  const after = (await outputOf('ps -q --status running')).trim().split('\n')
  assert.equal(
    after.map((id) => before.includes(id)),
    [true, false, false],
  )
})

step('a detached run outlasts up and rollback, and down deletes it', async () => {
  writeFiles(directory, { '.env': 'VERSION=2' })
  const id = await outputOf('run -d --name report web')
  await expect(0, 'up -d --remove-orphans')
  assert.is(await outputOf('exec web sh -c', 'echo $VERSION'), '2\n')
  await expect(0, 'rollback')
  assert.is(await outputOf('exec web sh -c', 'echo $VERSION'), '1\n')
  assert.match(await outputOf('ps -aq --status running'), id)
  await expect(0, 'down -t 0')
  assert.is(await outputOf('ps -aq'), '')
  assert.equal(await listOneOffs(), [])
})

step('a deleted run fails although its program exits with 0, and a detached one is not repeated', async () => {
  const detached = (await outputOf('run -d --no-deps --name once web')).trim()
  const running = start('run --no-deps web')
  await running.waitForOutput(/second/, { timeoutMs: 60_000 })
  assert.match(await outputOf('ps -aq'), detached)
  assert.is((await runCommand(['delete', 'pods', '-l', ONE_OFF_LABEL], tenant)).code, 0)
  const { code, stderr } = await running.ended
  assert.is(code, 1)
  assert.match(stderr, 'the command may be incomplete', stderr)
  const hasFailed = async () => JSON.stringify(await listOneOffs('jobs')).includes('BackoffLimitExceeded')
  await until(hasFailed, { what: 'the failure of the detached run' })
  assert.equal(await listOneOffs('pods'), [])
})

step('a lost connection fails run, and leaves its only container running', async () => {
  const running = start('run --no-deps web')
  await running.waitForOutput(/second/, { timeoutMs: 60_000 })
  await fleet.restartServer()
  const { code, stderr } = await running.ended
  assert.is(code, 1)
  assert.match(stderr, 'the command may still be running', stderr)
  await until(() => outputOf('ps -aq --status running'), { what: 'the running container' })
  assert.is((await listOneOffs('pods')).length, 1)
})

test.run()
