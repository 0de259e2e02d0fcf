// extended, deadline: 120 s
/** Applies from a checkout that lacks variables. Compose is real, and the pods are simulated. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { writeFiles } from '../../support/compose/compose.ts'
import { type SimulatedPods, simulatePods } from '../../support/fakes/simulated-pods.ts'
import { suiteOf } from '../../support/requirements.ts'
import { createProject, createTenantProject, VOLUMES, WITH_DATA } from './deployed-project.ts'

const test = suiteOf('unset variables in a Compose project', { needs: ['compose'] })
let fleet: ControlPlane
let pods: SimulatedPods

test.before(async () => {
  fleet = await startControlPlane()
  pods = simulatePods(fleet.admin)
})
test.after(async () => {
  await pods[Symbol.asyncDispose]()
  await fleet[Symbol.asyncDispose]()
})

test('each deployed value that would be lost is refused, until its variable is set to be empty', async () => {
  const words = ['WHOLE', 'PART', 'INHERITED', 'IN_FILE', 'INDIRECT', 'FLAG', 'VARIANT', 'CHECK', 'CONFIG', 'ZONE']
  const values = { ...Object.fromEntries(words.map((name) => [name, 'hunter2'])), WEB_PORT: '18080', WEB_UID: '5' }
  const toEnvFile = (lines: readonly string[]) => ({ '.env': [...lines, 'DERIVED=a-$INDIRECT'].join('\n') })
  const project = createProject(fleet, 'blanked', {
    ...toEnvFile(Object.entries(values).map((entry) => entry.join('='))),
    'web.env': 'C="x $IN_FILE"',
  })
  const web = {
    image: 'busybox:1$VARIANT',
    command: 'serve "$FLAG" --quiet',
    user: '$WEB_UID',
    environment: ['A=$WHOLE', 'B=db://app:$PART@db', 'INHERITED', 'D=$DERIVED'],
    env_file: 'web.env',
    healthcheck: { test: 'check $CHECK' },
    ports: ['$WEB_PORT:80'],
    volumes: ['/usr/share/zoneinfo/$ZONE:/zone:ro'],
    configs: ['site'],
  }
  project.write({ web }, { configs: { site: { content: 'token=$CONFIG' } } })
  await project.apply(0)

  writeFiles(project.directory, toEnvFile([]))
  const { stderr } = await project.apply(1)
  for (const name of Object.keys(values))
    assert.match(stderr, `because ${name} is not set; set it, or add "${name}="`, stderr)
  assert.not.match(stderr, 'hunter2')
  writeFiles(project.directory, toEnvFile(Object.keys(values).map((name) => `${name}=`)))
  await project.apply(0)
})

test('a variable that was never set blocks no edit, but a missing env file does', async () => {
  const project = await createTenantProject(fleet, 'optional', { 'local.env': 'TOKEN=hunter2' })
  const envFile = [{ path: 'local.env', required: false }]
  project.write({ web: { command: 'serve $EXTRA --workers 10', env_file: envFile } })
  assert.match((await project.apply(0)).stderr, /Warning: .*EXTRA.* is not set/)
  project.write({ web: { command: 'serve $EXTRA --workers 1', env_file: envFile } })
  await project.apply(0)
  rmSync(join(project.directory, 'local.env'))
  assert.match((await project.apply(1)).stderr, /TOKEN would be lost, because the env_file \S*local.env is missing/)
  writeFiles(project.directory, { 'local.env': '' })
  await project.apply(0)
})

test('a password is protected for as long as the volumes of a deleted project', async () => {
  const project = await createTenantProject(fleet, 'resumed', { '.env': 'PASSWORD=hunter2' })
  const environment = ['A=$PASSWORD', 'B=$EXTRA', 'URL=db://app:$PASSWORD@db', 'FLAGS=-v $EXTRA']
  project.write({ db: { ...WITH_DATA, environment } }, VOLUMES)
  await project.apply(0)
  rmSync(join(project.directory, '.env'))
  await project.delete(0)
  assert.not.match(JSON.stringify(await project.list('configmaps')), /hunter2|A=7/)
  const { stderr } = await project.apply(1)
  assert.match(stderr, 'of A would be lost, because PASSWORD is not set')
  assert.match(stderr, 'of URL would be lost, because PASSWORD is not set')
  assert.not.match(stderr, 'because EXTRA')
  await project.delete(0, '--volumes')
  await project.apply(0)
})

test('an apply of another service does not confirm that a variable is unset', async () => {
  const project = await createTenantProject(fleet, 'selected', { '.env': 'PASSWORD=hunter2' })
  const db = { ...WITH_DATA, environment: ['URL=db://app:$PASSWORD@db'] }
  project.write({ db }, VOLUMES)
  await project.apply(0)
  writeFiles(project.directory, { '.env': '' })
  project.write({ db, web: { scale: 0 } }, VOLUMES)
  const { code, stderr } = await project.flotilla(`compose --project-directory ${project.directory} up -d web`)
  assert.is(code, 0, stderr)
  await project.delete(0)
  assert.match((await project.apply(1)).stderr, 'of URL would be lost, because PASSWORD is not set')
})

test("a first apply is refused for an unset variable in a mount's source", async () => {
  const project = createProject(fleet, 'rootless')
  project.write({ web: { volumes: ['$ROOT/usr/share/zoneinfo:/zone:ro', '/etc/localtime:/time$SUFFIX:ro'] } })
  assert.match((await project.apply(1)).stderr, 'the wrong path would be mounted, because ROOT is not set')
  writeFiles(project.directory, { '.env': 'ROOT=' })
  await project.apply(0)
})

test('run is refused for a lost value, but not for one that is replaced or kept', async () => {
  const project = createProject(fleet, 'one-off', { '.env': 'PASSWORD=hunter2' })
  const web = { command: 'serve --http $EXTRA', healthcheck: { test: 'check $EXTRA' }, environment: ['PASSWORD'] }
  project.write({ web })
  await project.apply(0)
  rmSync(join(project.directory, '.env'))
  const compose = ['compose', '-f', join(project.directory, 'compose.yaml')]
  const { stderr } = await runCommand([...compose, 'run', '-d', 'web', 'sh'], fleet)
  assert.equal(stderr.match(/because \w+ is not set/g), ['because PASSWORD is not set'], stderr)
  const kept = await runCommand([...compose, 'up', '--no-recreate', '--dry-run'], fleet)
  assert.is(kept.code, 0, kept.stderr)
})

test.run()
