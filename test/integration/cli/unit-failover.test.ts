/** The warnings, refusals and settings that keep a Unit with its state. The tests write the records themselves. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openApi } from '../../../bin/cli/client/api.ts'
import { DataCopy, Machine, Unit } from '../../../crds/index.ts'
import { HELD_BY } from '../../../crds/keys/volumes.ts'
import { SERVICE_LABEL } from '../../../crds/kubernetes/compose-labels.ts'
import { withDrain } from '../../../crds/machine/drain.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { type CommandResult, runCommand } from '../../support/clients/cli.ts'
import { copyOn } from '../../support/objects/running-objects.ts'
import { deployment, podSpec } from '../../support/objects/workload-objects.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suite('failover of units with state')
const CONTENT = '[Service]\nExecStart=/bin/sleep 100\nStateDirectory=%N\n'
const WARNING = 'Add "failover: none"'
const API = '/apis/flotilla.dev/v1'
let fleet: ControlPlane

function flotilla(command: string, stdin = ''): Promise<CommandResult> {
  return runCommand(command.split(' '), { kubeconfig: fleet.kubeconfig, stdin })
}

/** Returns the warnings. */
async function applyFile(name: string, content: string): Promise<string> {
  const path = join(tempDir(), name)
  writeFileSync(path, content)
  const { code, stderr } = await flotilla(`apply -f ${path}`)
  assert.is(code, 0, stderr)
  return stderr
}

/** Returns the warnings. */
async function patch(path: string, body: object): Promise<string> {
  const api = openApi({ kubeconfig: fleet.kubeconfig }, {})
  try {
    const { warnings } = await api.request('PATCH', path, { body, contentType: 'application/merge-patch+json' })
    return warnings.join()
  } finally {
    await api.close()
  }
}

test.before(async () => {
  fleet = await startControlPlane({ controllers: false })
})
test.after(() => fleet[Symbol.asyncDispose]())

for (const [name, spec, warns] of [
  ['plain.service', {}, true],
  ['exclusive.service', { failover: 'exclusive' }, true],
  ['set@.service', { replicas: 2 }, true],
  ['staying.service', { failover: 'none' }, false],
  ['cache.service', { disposableState: true }, false],
  ['global.service', { placement: { global: true } }, false],
  ['pinned.service', { placement: { machineID: 'abcdef01' } }, false],
] as const)
  test(`applying ${name} ${warns ? 'warns' : 'does not warn'}, and labeling it does not`, async () => {
    const unit = { apiVersion: Unit.apiVersion, kind: 'Unit', metadata: { name }, spec: { content: CONTENT, ...spec } }
    const { code, stderr } = await flotilla('apply -f -', JSON.stringify(unit))
    assert.equal([code, stderr.includes(WARNING)], [0, warns], stderr)
    assert.is(await patch(`${API}/units/${name}`, { metadata: { labels: { a: 'b' } }, spec: { machineName: '' } }), '')
  })

test('"set failover" survives applying the unit file again', async () => {
  assert.match(await applyFile('file.service', CONTENT), WARNING)
  assert.is((await flotilla('set failover file.service none')).code, 0)
  assert.is(await applyFile('file.service', `${CONTENT}Restart=always\n`), '')
  assert.is((await fleet.admin.get(Unit, 'file.service')).spec.failover, 'none')
})

test('a unit file sets both fields, and removing a line does not put the state at risk', async () => {
  const applyWith = (line: string): Promise<string> => applyFile('lines.service', `${CONTENT}[X-Fleet]\n${line}\n`)
  assert.is(await applyWith('DisposableState=true'), '')
  assert.match(await applyWith('Failover=never'), /Add "failover: none".*never is ignored/s)
  assert.is(await applyWith('Failover=none'), '')
  assert.match((await flotilla('set failover lines.service reschedule')).stderr, 'has Failover=none')
  assert.is(await applyWith(''), '')
})

test('only a transfer binds a unit away from its state', async () => {
  const path = `${API}/units/bound.service`
  await applyFile('bound.service', `${CONTENT}[X-Fleet]\nFailover=none\n`)
  await patch(`${path}/status`, { status: { state: { machineName: 'm1' } } })
  await patch(path, { spec: { machineName: 'm1' } })
  const elsewhere = { spec: { machineName: 'm2' } }
  assert.match(await patch(path, elsewhere).catch(String), 'flotilla volume move unit/bound.service --to m2')
  await patch(path, { metadata: { annotations: { [HELD_BY]: 'transfer' } } })
  await patch(path, elsewhere)
})

test('a drain through the API warns of the data once', async () => {
  await fleet.admin.create(Machine, { metadata: { name: 'm3' } })
  const { metadata, spec, status } = copyOn('m3', 'unit/db.service')
  await fleet.admin.create(DataCopy, { metadata, spec }, { namespace: spec.owner.namespace })
  await patch(`${API}/namespaces/${metadata.namespace}/datacopies/${metadata.name}/status`, { status })
  const drain = { spec: { unschedulable: true, taints: withDrain({}) } }
  const expected = /m3 stores the only copy of the state of unit.db.service.*--move-volumes/
  assert.match(await patch(`${API}/machines/m3?dryRun=All`, drain), expected)
  assert.match(await patch('/api/v1/nodes/m3', drain), expected)
  assert.is(await patch(`${API}/machines/m3`, { metadata: { labels: { a: 'b' } } }), '')
})

test('a cordon warns of the data that a drain would leave or wait for, also on a disk that is not mounted', async () => {
  await fleet.admin.create(Machine, { metadata: { name: 'm4' } })
  await applyFile('roaming.service', CONTENT)
  const unmounted = { state: 'Missing', report: { isDiskAbsent: true } } as const
  const { metadata, spec, status } = copyOn('m4', 'unit/roaming.service', unmounted)
  await fleet.admin.create(DataCopy, { metadata, spec }, { namespace: spec.owner.namespace })
  await patch(`${API}/namespaces/${metadata.namespace}/datacopies/${metadata.name}/status`, { status })
  const cordon = () => patch('/api/v1/nodes/m4?dryRun=All', { spec: { unschedulable: true } })
  assert.match(await cordon(), /only copy of the state of unit.roaming.service.*--move-volumes/)
  await flotilla('set failover roaming.service none')
  assert.not.match(await cordon(), 'only copy')
  assert.match(await cordon(), /unit.roaming.service; such units stay/)
  const claim = copyOn('m4', 'pvc/default/data')
  const record = { metadata: claim.metadata, spec: { ...claim.spec, volumeName: 'data' } }
  await fleet.admin.create(DataCopy, record, { namespace: 'default' })
  await patch(`${API}/namespaces/default/datacopies/${claim.metadata.name}/status`, { status: claim.status })
  assert.match(await cordon(), /claim default.data; an evicted pod/)
  const drain = { spec: { unschedulable: true, taints: withDrain({}) } }
  assert.match(await patch('/api/v1/nodes/m4?dryRun=All', drain), /claim default.data.*an evicted pod .* stays down/)
})

test('a cordon warns of the files of a stopped Compose service, but not of a deleted one', async () => {
  await fleet.admin.create(Machine, { metadata: { name: 'm5' } })
  const containerFiles = ['default/Service/stopped', 'default/Service/deleted']
  await patch(`${API}/machines/m5/status`, { status: { containerFiles } })
  const stopped = deployment('stopped', podSpec(), { replicas: 0 })
  const metadata = { name: 'stopped', labels: { [SERVICE_LABEL]: 'stopped' } }
  assert.is((await flotilla('apply -f -', JSON.stringify({ ...stopped, metadata }))).code, 0)
  const warnings = await patch('/api/v1/nodes/m5?dryRun=All', { spec: { unschedulable: true } })
  assert.match(warnings, /stopped Compose services lose their files .*default.stopped/)
  assert.not.match(warnings, 'deleted')
})

test.run()
