// extended, deadline: 120 s
/** The commands of a project whose claim was deleted. The pods are simulated. */
import * as assert from 'uvu/assert'
import { PersistentVolumeClaim } from '../../../crds/kubernetes/index.ts'
import { startControlPlane } from '../../support/api/control-plane.ts'
import { simulatePods } from '../../support/fakes/simulated-pods.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { createTenantProject, VOLUMES, WITH_DATA } from './deployed-project.ts'

const test = suiteOf('a deleted claim of a Compose project', { needs: ['compose'] })

test('each command names the recovery, and an empty volume needs a confirmation', async () => {
  await using fleet = await startControlPlane()
  await using _pods = simulatePods(fleet.admin)
  const project = await createTenantProject(fleet, 'lost')
  const expectHint = async (command: string, expectedCode: number): Promise<void> => {
    const { code, stderr } = await project.flotilla(`compose -p lost ${command}`)
    assert.is(code, expectedCode, stderr)
    assert.match(stderr, 'flotilla volume revert pvc/lost/data')
  }
  project.write({ db: WITH_DATA }, VOLUMES)
  await project.apply(0, '--wait --min-ready 0')
  await fleet.admin.delete(PersistentVolumeClaim, 'data', { namespace: 'lost' })
  await expectHint('restart', 1)
  await expectHint('stop', 0)
  await until(async () => (await project.list('pvc')).length === 0, { what: 'the deletion', timeoutMs: 30_000 })
  await expectHint('start', 1)
  assert.match((await project.apply(1)).stderr, /pvc\/data was deleted.*--allow-detach db/)
  await project.apply(0, '--allow-detach db')
  assert.equal(await project.names('pvc'), ['PersistentVolumeClaim/data'])
})

test.run()
