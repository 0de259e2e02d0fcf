/** The timeline, the history and the previews of a rollback describe a Compose service's changes without hashes or values. */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { startControlPlane } from '../../support/api/control-plane.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { writeFiles } from '../../support/compose/compose.ts'
import { simulatePods } from '../../support/fakes/simulated-pods.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { createTenantProject } from './deployed-project.ts'

const test = suiteOf('changes of a Compose service', { needs: ['compose'] })

test('changed variables and files are named, but only to users who may read Secrets', async () => {
  await using fleet = await startControlPlane({ recordsChanges: true })
  await using _pods = simulatePods(fleet.admin)
  const project = await createTenantProject(fleet, 'shop', { 'conf/same': 'same' })
  for (const version of ['1', '2']) {
    writeFiles(project.directory, { 'app.py': version.repeat(1_000), [`conf/${version}`]: version })
    project.write({
      app: { environment: { V: version, SAME: 'x' }, volumes: ['./app.py:/app.py:ro', './conf:/conf:ro'] },
      api: { environment: { 'Log:Level': version, SAME: 'x' } },
    })
    await project.apply(0)
  }
  const names = 'the variable V, the files /app.py, /conf/2\n'
  const isListed = async (): Promise<boolean> => {
    const { stdout } = await project.flotilla('status --since 1h')
    for (const text of [names, 'the variable Log:Level\n']) assert.match(stdout, `  changed ${text}`)
    return true
  }
  await until(isListed, { what: 'the deployments' })
  assert.match((await project.flotilla('undo deployment/app --dry-run')).stdout, `\nchanges ${names}`)
  assert.match((await project.flotilla('compose -p shop rollback --dry-run')).stderr, `service app: changes ${names}`)
  const { stdout: history } = await project.flotilla('history deployment/app')
  assert.match(history, `  changed ${names}`)
  assert.not.match(history, /[0-9a-f]{10}/, history)

  const created = await runCommand('user create viewer --role view -n shop'.split(' '), fleet)
  writeFiles(project.directory, { viewer: created.stdout })
  const viewer = { kubeconfig: join(project.directory, 'viewer') }
  for (const line of ['status --since 1h', 'history deployment/app']) {
    const { stdout } = await runCommand(`${line} -n shop -o json`.split(' '), viewer)
    assert.match(stdout, 'changed the environment, the mounts')
    assert.not.match(stdout, 'the variable')
  }
})

test.run()
