// extended, deadline: 240 s
/** The checks that depend on where services run. Compose and the scheduler are real, and the pods are simulated. */

import * as assert from 'uvu/assert'
import { PROJECT_LABEL } from '../../../crds/keys/compose.ts'
import { ConfigMap } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { MOUNT_RECORD } from '../../../lib/domain/operations/compose/state.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { type SimulatedPods, simulatePods } from '../../support/fakes/simulated-pods.ts'
import { suiteOf } from '../../support/requirements.ts'
import { createProject, createTenantProject, WITH_DATA } from './deployed-project.ts'
import { addTwoMachines, refusalOf, refusalOfCommand, START_FIRST, waitUntilBound } from './refusals.ts'

const test = suiteOf('the placement checks of a Compose project', { needs: ['compose'] })
let fleet: ControlPlane
let pods: SimulatedPods

test.before(async () => {
  fleet = await startControlPlane()
  pods = simulatePods(fleet.admin, { onlyBound: true })
  await addTwoMachines(fleet)
})
test.after(async () => {
  await pods[Symbol.asyncDispose]()
  await fleet[Symbol.asyncDispose]()
})

function setCordon(name: string, unschedulable: boolean): Promise<unknown> {
  return fleet.admin.patch(Machine, name, { type: 'merge', body: { spec: { unschedulable } } })
}

test('a loopback port is free for the replacement, and its holder is not named to another project', async () => {
  const [holder, other] = [createProject(fleet, 'holder'), createProject(fleet, 'latecomer')]
  const web = { ports: ['127.0.0.1:8080:80'], 'x-flotilla': { machine: 'm1' } }
  holder.write({ web })
  await holder.apply(0, '--wait')
  holder.write({ web: { ...web, command: 'new', ...START_FIRST } })
  await holder.apply(0, '--dry-run')
  other.write({ web })
  const refusal = await refusalOf(other)
  assert.match(refusal, /fits on no machine.*port 8080\/TCP is taken/)
  assert.not.match(refusal, 'holder')
})

test('the changed services must fit together, but a task frees its reservation', async () => {
  const project = await createTenantProject(fleet, 'large')
  const large = { mem_reservation: '700m' }
  project.write({ a: large, b: large, c: large })
  assert.match(await refusalOf(project), /service c: its new container fits on no machine.*insufficient memory/)
  const afterTask = { ...large, depends_on: { c: { condition: 'service_completed_successfully' } } }
  project.write({ a: afterTask, b: afterTask, c: large })
  await project.apply(0, '--dry-run')
})

test('volumes on two machines, or on a cordoned one, block only the services that change', async () => {
  const project = await createTenantProject(fleet, 'split')
  const volumes = { volumes: { data: {}, uploads: {} } }
  const db = { ...WITH_DATA, 'x-flotilla': { machine: 'm1' } }
  const web = { volumes: ['uploads:/uploads'] }
  project.write({ db, web: { ...web, 'x-flotilla': { machine: 'm2' } } }, volumes)
  await project.apply(0)
  await waitUntilBound(project)
  project.write({ db, web, backup: { volumes: ['data:/a:ro', 'uploads:/b:ro'] } }, volumes)
  assert.match(await refusalOf(project), 'flotilla volume move pvc/split/uploads --to m1')

  await setCordon('m1', true)
  assert.match(await refusalOfCommand(fleet, project, 'restart', 'db'), /fits on no machine.*uncordon m1/)
  project.write({ db: { ...db, command: 'new' }, web }, volumes)
  assert.match(await refusalOf(project), /service db: .*uncordon m1/)
  project.write({ db, web }, volumes)
  await project.apply(0)
  await setCordon('m1', false)
})

test('a path keeps its machine after a delete, and a checkout under another name gets a warning', async () => {
  const [project, twin] = [createProject(fleet, 'media'), createProject(fleet, 'media-main')]
  const files = { volumes: ['/srv/media:/srv'] }
  project.write({ files: { ...files, 'x-flotilla': { machine: 'm2' } } })
  await project.apply(0)
  twin.write({ files })
  assert.match((await twin.apply(0, '--dry-run')).stderr, 'add "name: media" to the file')
  await project.delete(0)
  await fleet.admin.create(ConfigMap, {
    metadata: { name: MOUNT_RECORD, namespace: 'default', labels: { [PROJECT_LABEL]: 'default' } },
    data: { files: 'the damaged record of another project' },
  })
  assert.match((await twin.apply(0)).stderr, 'add "name: media" to the file')

  project.write({ files })
  assert.match((await project.apply(0)).stderr, '/srv/media is a path on m2')
})

test.run()
