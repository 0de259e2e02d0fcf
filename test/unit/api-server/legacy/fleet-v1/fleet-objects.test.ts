import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  type FindMachine,
  toFleetUnit,
  toFleetUnitState,
  toMachineView,
  toUnitView,
} from '../../../../../api-server/legacy/fleet-v1/fleet-objects.ts'
import { createEntryFactory } from '../../../../../api-server/registry/entry.ts'
import { Machine, Unit } from '../../../../../crds/index.ts'
import type { Kind } from '../../../../../crds/kind/kind.ts'
import { contentHash } from '../../../../../lib/domain/workloads/unit-hash.ts'
import { machine, unit } from '../../../../support/objects/objects.ts'

const test = suite('conversion to fleet objects')

const ID = '1'.repeat(32)
const entryOf = (kind: unknown, object: { metadata: { name: string } }) =>
  createEntryFactory(kind as Kind)(`-/${object.metadata.name}`, Buffer.from(JSON.stringify(object)), 1n)
const seen = (object: Unit) => toUnitView(entryOf(Unit, object))
const machines = (...all: Machine[]): FindMachine => {
  const known = new Map(all.map((each) => [each.metadata.name, toMachineView(entryOf(Machine, each))]))
  return (name) => known.get(name ?? '')
}
const m1 = machine('m1', { machineID: ID })
const lost = machine('m1', { machineID: ID, ready: 'Unknown' })
const systemd = { loadState: 'loaded', activeState: 'active', subState: 'running' }
const running = { machineName: 'm1', currentState: 'launched', systemd } as const
const owner = { apiVersion: 'flotilla.dev/v1', kind: 'Unit', name: 'web.service', uid: 'u', controller: true }
const GLOBAL = '[Service]\nExecStart=/bin/true\n\n[X-Fleet]\nGlobal=true\n'

test('an unscheduled unit has no machine and is inactive', () => {
  const { options, ...shown } = toFleetUnit(seen(unit('a.service')), machines(m1))
  assert.equal(shown, { currentState: 'inactive', desiredState: 'launched', name: 'a.service' })
  assert.equal(options, [{ name: 'ExecStart', section: 'Service', value: '/bin/true' }])
})

test('a running unit has its machine and systemd state', () => {
  const web = seen(unit('a.service', { spec: { machineName: 'm1' }, status: running }))
  assert.is(toFleetUnit(web, machines(m1)).machineID, ID)
  assert.is(toFleetUnit(web, machines(m1)).currentState, 'launched')
  assert.equal(toFleetUnitState(web, machines(m1)), {
    hash: contentHash('[Service]\nExecStart=/bin/true\n'),
    machineID: ID,
    name: 'a.service',
    systemdActiveState: 'active',
    systemdLoadState: 'loaded',
    systemdSubState: 'running',
  })
})

test('a lost machine and its unit states are omitted', () => {
  const web = seen(unit('a.service', { spec: { machineName: 'm1' }, status: running }))
  assert.is(toFleetUnit(web, machines(lost)).currentState, 'inactive')
  assert.is(toFleetUnitState(web, machines(lost)), undefined)
  assert.is(toFleetUnitState(web, machines()), undefined)
})

test('a stopping unit still has its machine', () => {
  const web = seen(unit('a.service', { spec: { desiredState: 'inactive' }, status: running }))
  assert.is(toFleetUnit(web, machines(m1)).machineID, ID)
})

test('a global unit has neither a state nor a machine', () => {
  const shown = toFleetUnit(seen(unit('web.service', { spec: { content: GLOBAL } })), machines(m1))
  assert.equal(Object.keys(shown), ['desiredState', 'name', 'options'])
  assert.ok(seen(unit('web.service', { spec: { placement: { global: true } } })).isGlobal)
})

test('instances of a global unit appear only as its states', () => {
  const spec = { content: GLOBAL, unitName: 'web.service', machineName: 'm1' }
  const copy = seen(unit('web.m1.service', { spec, status: running, metadata: { ownerReferences: [owner] } }))
  assert.ok(copy.isGlobalInstance)
  assert.is(toFleetUnitState(copy, machines(m1))?.name, 'web.service')
})

test('an instance of a template is a unit of its own', () => {
  assert.not.ok(seen(unit('web@1.service', { metadata: { ownerReferences: [owner] } })).isGlobalInstance)
})

test('the hash covers the canonical content, or the older content that the machine still has', () => {
  const content = '# mine\n[Service]\nExecStart = /bin/true'
  const state = (hash: string) =>
    toFleetUnitState(seen(unit('a.service', { spec: { content }, status: { ...running, hash } })), machines(m1))
  assert.is(state(contentHash(content))?.hash, contentHash('[Service]\nExecStart=/bin/true\n'))
  assert.is(state('f'.repeat(40))?.hash, 'f'.repeat(40))
})

test('machine metadata is the sorted labels without a domain', () => {
  const labels = { zone: 'b', 'example.org/x': '1', disk: 'ssd' }
  const addresses = [
    { type: 'Hostname', address: 'm1' },
    { type: 'InternalIP', address: '192.0.2.1' },
  ] as const
  const full = { ...m1, metadata: { ...m1.metadata, labels }, status: { ...m1.status, addresses: [...addresses] } }
  const { fleetMachine } = toMachineView(entryOf(Machine, full))
  assert.is(JSON.stringify(fleetMachine), `{"id":"${ID}","metadata":{"disk":"ssd","zone":"b"},"primaryIP":"192.0.2.1"}`)
  assert.equal(toMachineView(entryOf(Machine, m1)).fleetMachine, { id: ID })
  assert.is(toMachineView(entryOf(Machine, machine('m2'))).fleetMachine, undefined)
})

test.run()
