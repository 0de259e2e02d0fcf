// extended, deadline: 120 s
/** Applies from a checkout that lacks ignored files. Compose is real, and the pods are simulated. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { writeFiles } from '../../support/compose/compose.ts'
import { type SimulatedPods, simulatePods } from '../../support/fakes/simulated-pods.ts'
import { suiteOf } from '../../support/requirements.ts'
import { createTenantProject, VOLUMES, WITH_DATA } from './deployed-project.ts'

const test = suiteOf('an incomplete checkout of a Compose project', { needs: ['compose'] })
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

test('a missing .env may not reset a value to its default, even after an apply from CI or a delete', async () => {
  const project = await createTenantProject(fleet, 'defaulted', { '.env': 'DB_PASSWORD=hunter2' })
  const write = (level: string) =>
    project.write(
      { db: { ...WITH_DATA, environment: [`A=\${DB_PASSWORD:-dev}`, `B=\${DB_LEVEL:-${level}}`] } },
      VOLUMES,
    )
  const refusal = 'of A would be lost, because the .env or --env-file that set DB_PASSWORD is missing'
  write('info')
  await project.apply(0)
  assert.not.match(JSON.stringify(await project.list('networkpolicies')), 'hunter2')
  rmSync(join(project.directory, '.env'))
  process.env.DB_PASSWORD = 'hunter2'
  try {
    write('debug')
    assert.not.match((await project.apply(0)).stderr, 'is missing')
  } finally {
    delete process.env.DB_PASSWORD
  }
  assert.match((await project.apply(1)).stderr, refusal)
  await project.delete(0)
  assert.match((await project.apply(1)).stderr, refusal)
  writeFiles(project.directory, { '.env': '' })
  assert.not.match((await project.apply(0)).stderr, 'is missing')
})

test('a missing override and removed uploads cause warnings, also after a rollback', async () => {
  const ignored = { 'compose.override.yaml': 'services: {db: {command: prod}}', 'conf/local.conf': 'local' }
  const project = await createTenantProject(fleet, 'partial', { ...ignored, 'conf/base.conf': 'base' })
  project.write({ db: { volumes: [...WITH_DATA.volumes, './conf:/conf:ro'] } }, VOLUMES)
  await project.apply(0)
  writeFiles(project.directory, { '.env': 'UNUSED=1' })
  assert.match((await project.apply(0)).stderr, 'is up to date')
  for (const file of Object.keys(ignored)) rmSync(join(project.directory, file))
  const warnings = /last apply also read compose.override.yaml.*\n.*removes uploaded files: \/conf\/local.conf\n/
  assert.match((await project.apply(0)).stderr, warnings)

  const { code, stderr } = await project.flotilla('compose -p partial rollback --wait --min-ready 0')
  assert.is(code, 0, stderr)
  assert.not.match(stderr, 'no longer mounted')
  assert.match((await project.apply(0, '--dry-run')).stderr, warnings)
})

test.run()
