import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Host, leaderLast, machineStages, planUpgrade, type Server } from '../../../../../bin/cli/upgrade/plan.ts'
import type { DebianPackage } from '../../../../../lib/os/debian-package.ts'

const test = suite('upgrade plan')

const file = (architecture = 'amd64', formats = 'embedded=4 etcd=2') =>
  ({
    version: '0.3.0',
    architecture,
    fields: new Map([['Flotilla-Store-Formats', formats]]),
  }) as unknown as DebianPackage

function machine(name: string, facts = {}, agentVersion = '0.2.0'): Host {
  const installed = { version: '0.2.0', order: 'older', status: 'install ok installed', architecture: 'amd64' }
  return {
    name,
    machine: { metadata: { name }, status: { agentVersion } } as Host['machine'],
    facts: { ...installed, services: 'flotilla-agent', store: 'etcd', addresses: `${name}.address`, ...facts },
  }
}
const server = (name: string, facts = {}, agentVersion?: string) =>
  machine(name, { services: 'flotilla-server flotilla-agent', ...facts }, agentVersion)
const announced = (...versions: (string | undefined)[]) =>
  versions.map((version, at) => ({ address: `s${at + 1}.address`, version }))
const planFor = (hosts: Host[], servers: Server[], files: DebianPackage[]) =>
  planUpgrade(hosts, servers, files, '0.3.0')
const names = ({ targets }: ReturnType<typeof planUpgrade>) => targets.map(({ name }) => name)
const SINGLE = [{ address: 'the server', version: undefined }]
const SAME = { version: '0.3.0', order: 'same' }

test('servers come first, and each host gets the package of its architecture', () => {
  const plan = planFor([machine('a', { architecture: 'arm64' }), server('s1')], SINGLE, [file(), file('arm64')])
  assert.equal([names(plan), plan.targets[1]?.file.architecture, plan.errors], [['s1', 'a'], 'arm64', []])
})

test("the controllers' leader is the last server, whatever its machine's name", () => {
  const hosts = [server('s1', { hostname: 'db-1' }), machine('a'), server('s2', { hostname: 'db-1-2' })]
  const order = (leader?: string) => names(planFor(leaderLast(hosts, leader), SINGLE, [file()]))
  assert.equal(order('db-1-2'), ['s2', 's1', 'a'])
  assert.equal(order('db-1-2-571'), ['s1', 's2', 'a'])
  assert.equal(order(), ['s1', 's2', 'a'])
})

test('a machine that cannot get the package is reported, and does not stop the others', () => {
  const hosts = [
    server('s1', SAME),
    { ...machine('lost'), facts: {}, error: 'is not Ready' },
    machine('arm', { architecture: 'arm64' }),
    machine('held', { status: 'hold ok installed' }),
    machine('partial', { ...SAME, status: 'install ok half-configured' }),
    machine('newer', { order: 'newer' }),
    machine('image', { version: undefined }),
    machine('fine'),
  ]
  const plan = planFor(hosts, SINGLE, [file()])
  const subjects = (lines: readonly string[]) => lines.map((line) => line.split(':')[0])
  assert.equal(names(plan), ['fine'])
  assert.equal(subjects(plan.errors), ['lost', 'arm', 'held', 'partial', 'newer'])
  assert.equal(subjects(plan.notes), ['s1', 'image'])
})

test('no agent is upgraded while an outdated server is out of reach', () => {
  const plan = planFor([server('s1'), server('s2'), machine('a')], announced('0.2.0', '0.2.0', undefined), [file()])
  assert.equal(names(plan), [])
  assert.match(plan.errors[0] ?? '', 'but s3.address cannot be upgraded')
  assert.equal(names(planFor([machine('a')], SINGLE, [file()])), [])
  assert.equal(names(planFor([server('s1', { version: undefined }), machine('a')], SINGLE, [file()])), [])
})

test('servers without agents are upgraded by running the command on each', () => {
  const hosts = [{ ...server('s1'), machine: undefined }, machine('a')]
  assert.equal(names(planFor(hosts, announced('0.2.0', '0.2.0', '0.3.0'), [file()])), ['s1'])
  assert.equal(names(planFor(hosts, announced('0.2.0', '0.3.0', '0.3.0'), [file()])), ['s1', 'a'])
})

test('machines are upgraded once a single server that is out of reach reports the new version', () => {
  const plan = planFor([machine('a')], [{ address: 'the server', version: '0.3.0' }], [file()])
  assert.equal([names(plan), plan.errors], [['a'], []])
})

test('a server that has the package counts as upgraded, although its program reports an older version', () => {
  assert.equal(names(planFor([server('s1', SAME), server('s2')], announced('0.2.0', '0.2.0'), [file()])), ['s2'])
  const local = { ...server('s1', SAME), machine: undefined }
  assert.equal(names(planFor([local, machine('a')], announced('0.2.0'), [file()])), ['a'])
})

test('only a new format of the store in use rules out a rollback', () => {
  const migrates = (store: string, formats: string) =>
    planFor([server('s1', { store })], SINGLE, [file('amd64', formats)]).targets[0]?.migratesStore
  assert.is(migrates('embedded', 'embedded=4 etcd=3'), false)
  assert.is(migrates('embedded', 'embedded=5 etcd=2'), true)
  assert.is(migrates('etcd', 'embedded=4 etcd=3'), true)
})

test('machines are upgraded in the stages of an OS update', () => {
  assert.equal([3, 30].map(machineStages), [
    [1, 1, 2, 3],
    [1, 3, 15, 30],
  ])
})

test.run()
