import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { ownDnsCondition } from '../../../../node-agent/dns/index.ts'
import { createConditionRegistry } from '../../../../node-agent/machine/conditions.ts'
import { type Facts, parseOsRelease, readEpoch, readFacts, resources } from '../../../../node-agent/machine/facts.ts'
import { type MachineFacts, statusChange } from '../../../../node-agent/machine/status.ts'
import type { EngineState } from '../../../../node-agent/pods/engine.ts'

const test = suite('agent: machine status')

const NOW = new Date('2026-01-02T03:04:05Z')
const facts: Facts = {
  machineID: 'a'.repeat(32),
  bootID: 'b',
  addresses: [{ type: 'Hostname', address: 'm1' }],
  osImage: 'Linux',
}
const machineFacts: MachineFacts = {
  facts,
  agentVersion: '1.0.0',
  driver: 'system',
  driverError: undefined,
  endpoint: { address: '10.0.0.1', port: 10250 },
}
const bare: Machine = { apiVersion: 'flotilla.dev/v1', kind: 'Machine', metadata: { name: 'm1', generation: 1 } }
const conditionsOf = (status: Machine['status']): string[] =>
  (status?.conditions ?? []).map(({ type, status: is, reason }) => `${type}=${is} ${reason}`)

test('a new machine reports all fields', () => {
  const status = statusChange(bare, machineFacts, NOW)
  assert.is(status?.machineID, facts.machineID)
  assert.equal(status?.agent, { address: '10.0.0.1', port: 10250 })
  assert.equal(conditionsOf(status), ['Ready=True AgentReady', 'SystemdReady=True SystemManager'])
})

test('an unchanged status is not written again', () => {
  const status = statusChange(bare, machineFacts, NOW) ?? {}
  assert.is(statusChange({ ...bare, status }, machineFacts, new Date('2027-01-01T00:00:00Z')), undefined)
})

test('an extended resource in the status causes no write', () => {
  const { capacity, allocatable, ...rest } = statusChange(bare, machineFacts, NOW) ?? {}
  const gpus = { 'example.com/gpu': '1' }
  const status = { ...rest, capacity: { ...capacity, ...gpus }, allocatable: { ...allocatable, ...gpus } }
  assert.is(statusChange({ ...bare, status }, machineFacts, NOW), undefined)
})

test('only changed fields are written', () => {
  const status = statusChange(bare, machineFacts, NOW) ?? {}
  const changed = statusChange({ ...bare, status }, { ...machineFacts, facts: { ...facts, bootID: 'c' } }, NOW)
  assert.equal(changed, { bootID: 'c' })
})

test('an unreachable service manager makes the machine not ready, with the reason', () => {
  const status = statusChange(bare, { ...machineFacts, driverError: 'D-Bus is gone' }, NOW)
  assert.equal(conditionsOf(status), ['Ready=False DriverUnavailable', 'SystemdReady=False Unreachable'])
  assert.match(status?.conditions?.[0]?.message ?? '', 'D-Bus is gone')
})

test('a machine without systemd is ready and reports its driver', () => {
  const status = statusChange(bare, { ...machineFacts, driver: 'process' }, NOW)
  assert.equal(conditionsOf(status), ['Ready=True AgentReady', 'SystemdReady=False ProcessDriver'])
})

const DOCKER: readonly (readonly [string, EngineState, string | undefined, string | null | undefined])[] = [
  ['unused Docker is not activated', { isUsed: false, error: undefined }, undefined, '110'],
  ['Docker in use is reported as ready', { isUsed: true, error: undefined }, 'DockerReady=True Answers', '110'],
  [
    'a machine without Docker accepts no pods',
    { isUsed: false, error: 'none' },
    'DockerReady=False NoDocker',
    undefined,
  ],
  [
    'unreachable Docker accepts no more pods',
    { isUsed: true, error: 'gone' },
    'DockerReady=False Unreachable',
    undefined,
  ],
]

for (const [name, docker, condition, pods] of DOCKER)
  test(name, () => {
    const status = statusChange(bare, { ...machineFacts, docker }, NOW)
    assert.is(
      conditionsOf(status).find((one) => one.startsWith('Docker')),
      condition,
    )
    assert.is(status?.allocatable?.pods, pods)
  })

test('a restarted agent keeps a failure of Docker until it has contacted Docker', () => {
  const status = statusChange(bare, { ...machineFacts, docker: { isUsed: true, error: 'gone' } }, NOW) ?? {}
  const docker = { isUsed: false, error: undefined }
  const change = statusChange({ ...bare, status }, { ...machineFacts, docker }, NOW)
  assert.ok(conditionsOf({ ...status, ...change }).includes('DockerReady=False Unreachable'))
})

test("a reboot clears the previous boot's failure of Docker", () => {
  const status = statusChange(bare, { ...machineFacts, docker: { isUsed: true, error: 'gone' } }, NOW) ?? {}
  const docker = { isUsed: false, error: undefined }
  const change = statusChange({ ...bare, status: { ...status, bootID: 'earlier' } }, { ...machineFacts, docker }, NOW)
  assert.not.match(conditionsOf({ ...status, ...change }).join(), 'DockerReady')
})

test('the DNS condition appears when a server loops back to the machine', () => {
  const conditions = createConditionRegistry()
  const setState = ownDnsCondition(conditions)
  const reported = (dns: { isReady: boolean; message: string } | undefined, before = {}) => {
    setState(dns)
    return statusChange({ ...bare, status: before }, { ...machineFacts, reports: conditions.collect(bare) }, NOW) ?? {}
  }
  const names = (status: Machine['status']) => conditionsOf(status).filter((one) => one.startsWith('Names'))
  const broken = reported({ isReady: false, message: 'x' })
  assert.equal(names(broken), ['NamesReady=False LeadsBack'])
  assert.equal(names(reported({ isReady: true, message: 'x' })), ['NamesReady=True PassedOver'])
  assert.equal(names(reported(undefined, broken)), [])
})

test('allocatable pods are removed when Docker becomes unavailable', () => {
  const status = statusChange(bare, { ...machineFacts, docker: { isUsed: true, error: undefined } }, NOW) ?? {}
  const seen = { ...machineFacts, docker: { isUsed: true, error: 'gone' } }
  const change = statusChange({ ...bare, status }, seen, NOW)
  assert.is(change?.allocatable?.pods, null)
  const { pods: _, ...allocatable } = change?.allocatable ?? {}
  assert.is(statusChange({ ...bare, status: { ...status, ...change, allocatable } }, seen, NOW), undefined)
})

test("Docker's version is kept while Docker is unused, and swap that was turned off is removed", () => {
  const docker = { isUsed: true, error: undefined, version: '26.1.5' }
  const status =
    statusChange(bare, { ...machineFacts, docker, facts: { ...machineFacts.facts, swapBytes: 1 } }, NOW) ?? {}
  assert.equal([status.dockerVersion, status.swapBytes], ['26.1.5', 1])
  const change = statusChange(
    { ...bare, status },
    { ...machineFacts, docker: { isUsed: false, error: undefined } },
    NOW,
  )
  assert.equal([change?.dockerVersion, change?.swapBytes], [undefined, null])
})

test('conditions of other writers are kept', () => {
  const other = { type: 'DockerReady', status: 'True' as const, reason: 'Up', message: '', lastTransitionTime: 'x' }
  const status = statusChange({ ...bare, status: { conditions: [other] } }, machineFacts, NOW)
  assert.equal(status?.conditions?.[0], other)
})

test('machine resources are formatted as Kubernetes quantities', () => {
  assert.equal(resources(4, 1024 ** 3), {
    capacity: { cpu: '4', units: '500', memory: '1048576Ki' },
    allocatable: { cpu: '4', units: '500', memory: '917504Ki' },
  })
})

test('os-release is read with and without quotes', () => {
  const fields = parseOsRelease('PRETTY_NAME="A B"\nVERSION_ID=12\n# no\nEMPTY=\n')
  assert.equal(
    [...fields],
    [
      ['PRETTY_NAME', 'A B'],
      ['VERSION_ID', '12'],
      ['EMPTY', ''],
    ],
  )
})

test('the properties of this machine can be read', async () => {
  const found = await readFacts({ hasSystemd: false })
  assert.match(found.bootID ?? '', /^[0-9a-f-]{36}$/)
  assert.match(found.kernelVersion ?? '', /^\d+\./)
  assert.match(readEpoch(), /^[0-9a-f-]{36}\/\d+$/)
})

test.run()
