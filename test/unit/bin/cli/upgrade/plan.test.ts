import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  findReleaseRange,
  type Host,
  leaderLast,
  needsBootstrap,
  type PackageFile,
  planUpgrade,
  type Server,
} from '../../../../../bin/cli/upgrade/plan.ts'
import type { Facts } from '../../../../../lib/domain/upgrade/facts.ts'

const test = suite('upgrade plan')

const file = (architecture = 'amd64', storeFormats = 'embedded=4 etcd=2') =>
  ({ version: '0.3.0', build: 'new', architecture, storeFormats, hasController: true }) as PackageFile

function machine(name: string, overrides = {}, agentVersion = '0.2.0'): Host {
  const old = { version: '0.2.0', order: 'older', status: 'install ok installed', architecture: 'amd64' }
  const fields = { ...old, services: ['flotilla-agent'], store: 'etcd', addresses: [`${name}.address`], ...overrides }
  return {
    name,
    machine: { metadata: { name }, status: { agentVersion } } as Host['machine'],
    facts: { ...fields, installed: fields.version && fields } as unknown as Facts,
  }
}
const server = (name: string, facts = {}, agentVersion?: string) =>
  machine(name, { services: ['flotilla-server', 'flotilla-agent'], ...facts }, agentVersion)
const announced = (...versions: (string | undefined)[]) =>
  versions.map((version, at) => ({ address: `s${at + 1}.address`, version }))
const planFor = (hosts: Host[], servers: Server[], files: PackageFile[]) => planUpgrade(hosts, servers, files, '0.3.0')
const names = ({ targets }: ReturnType<typeof planUpgrade>) => targets.map(({ name }) => name)
const SINGLE = [{ address: 'the server', version: undefined }]
const SAME = { version: '0.3.0', order: 'same', build: 'new' }

test('servers come first, and each host gets the package of its architecture', () => {
  const plan = planFor([machine('a', { architecture: 'arm64' }), server('s1')], SINGLE, [file(), file('arm64')])
  assert.equal([names(plan), plan.targets[1]?.package.architecture, plan.errors], [['s1', 'a'], 'arm64', []])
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
    { ...machine('lost'), error: 'is not Ready' },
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

test('another build of the installed version is installed', () => {
  assert.equal(names(planFor([server('s1', SAME), machine('a', { ...SAME, build: 'old' })], SINGLE, [file()])), ['a'])
})

test('the command itself upgrades only the servers that have no upgrade controller or no agent', () => {
  const local = { ...server('local', { hasController: true }), machine: undefined }
  const hosts = [local, server('old'), server('new', { hasController: true }), machine('a')]
  assert.equal(planFor(hosts, SINGLE, [file()]).targets.map(needsBootstrap), [true, true, false, false])
})

test('a package that suits no host is not left for the hosts that are off', () => {
  const off = { ...machine('off'), error: 'is not Ready' }
  assert.is(planFor([server('s1', { order: 'newer' }), off], announced('0.4.0'), [file()]).canRollOut, false)
  assert.is(planFor([server('s1', SAME), off], announced('0.3.0'), [file()]).canRollOut, true)
})

test('the oldest release is that of any host or server that reports one', () => {
  const upgraded = server('s1', { version: '0.10.0' })
  assert.is(findReleaseRange([upgraded, machine('m1', { version: '0.9.0' })], announced('0.10.0')).oldest, '0.9.0')
  assert.is(findReleaseRange([upgraded], announced('0.10.0', '0.4.0', undefined)).oldest, '0.4.0')
  assert.is(findReleaseRange([upgraded, machine('m1', { version: undefined }, '0.3.0')], []).oldest, '0.3.0')
  assert.is(findReleaseRange([], announced(undefined)).oldest, '0.1.0')
  assert.equal(findReleaseRange([machine('m1')], announced('0.4.0')), { oldest: '0.2.0', newest: '0.4.0' })
})

test.run()
