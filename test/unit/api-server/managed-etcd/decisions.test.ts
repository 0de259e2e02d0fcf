/** The pure logic of managed etcd: join steps, member removal and messages. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { conditionsOf, voterClientUrls } from '../../../../api-server/managed-etcd/administration.ts'
import { checkEtcdVersion } from '../../../../api-server/managed-etcd/binary.ts'
import { CLIENT_NAME, PEER_USER } from '../../../../api-server/managed-etcd/certificates.ts'
import { type ListedMember, planJoinStep } from '../../../../api-server/managed-etcd/join.ts'
import { type EtcdCommand, etcdArguments, parseEtcdLogLine } from '../../../../api-server/managed-etcd/supervisor.ts'
import { buildEndpointSlices } from '../../../../api-server/reconcilers/server-endpoints.ts'
import type { MemberReport } from '../../../../lib/domain/server-api/control-plane.ts'
import { checkMemberRemoval, type MemberHealth } from '../../../../lib/domain/server-api/membership.ts'

const test = suite('managed etcd: decisions')

const OURS = 'https://10.0.0.2:2380'
const PREVIOUS = ['https://10.0.0.9:2380']
const first: ListedMember = { id: '1', name: 'a', peerUrls: ['https://10.0.0.1:2380'], isLearner: false }
const own = (facts: Partial<ListedMember>): ListedMember => ({
  id: '2',
  name: 'b',
  peerUrls: [OURS],
  isLearner: true,
  ...facts,
})

type Row = readonly [own: ListedMember | undefined, hasData: boolean, isRunning: boolean, step: string]

const STEPS: Readonly<Record<string, Row>> = {
  'no member has our address, and there is no data': [undefined, false, false, 'add'],
  'removed while offline, or never added': [undefined, true, false, 'add'],
  'killed after it was added, before etcd started': [own({ name: '' }), false, false, 'start'],
  'killed while etcd was starting': [own({ name: '' }), true, false, 'remove'],
  'killed as a learner': [own({}), true, false, 'start'],
  'a learner that lost its data': [own({}), false, false, 'remove'],
  'killed before the promotion was recorded': [own({ isLearner: false }), true, false, 'start'],
  'a voter that lost its data': [own({ isLearner: false }), false, false, 'remove'],
  'runs, and its name is not known yet': [own({ name: '' }), true, true, 'publish'],
  'a voter whose name is not known yet': [own({ name: '', isLearner: false }), true, false, 'start'],
  'a learner at its previous address': [own({ peerUrls: PREVIOUS }), true, false, 'remove'],
  'a voter at its previous address': [own({ peerUrls: PREVIOUS, isLearner: false }), true, false, 'start'],
  'a moved voter that runs': [own({ peerUrls: PREVIOUS, isLearner: false }), true, true, 'move'],
  'a moved voter that lost its data': [own({ peerUrls: PREVIOUS, isLearner: false }), false, false, 'remove'],
  'runs as a learner': [own({}), true, true, 'promote'],
  'runs and votes': [own({ isLearner: false }), true, true, 'done'],
}

for (const [what, [member, hasData, isRunning, step]] of Object.entries(STEPS))
  test(`joining: ${what} → ${step}`, () => {
    const members = member === undefined ? [first] : [first, member]
    assert.is(planJoinStep({ members, name: 'b', peerUrl: OURS, hasData, isRunning }).do, step)
  })

const judged = (name: string, responses: boolean, isLearner = false): MemberHealth => ({
  id: name,
  name,
  answers: responses,
  role: isLearner ? 'learner' : 'member',
})

const REMOVALS: Readonly<Record<string, readonly [states: string, refused: RegExp | undefined]>> = {
  'the only one': ['x', /only voting member/],
  'one of two': ['x+', undefined],
  'the live one of two': ['x-', /of the 1 remaining members, a quorum of 1 must respond/],
  'one of three': ['x++', undefined],
  'a live one while another is dead': [
    'x+-',
    /of the 2 remaining members, a quorum of 2 must respond, but m2 does not/,
  ],
  'one of five, one dead': ['x+++-', undefined],
  'one of five, two dead': ['x++--', /of the 4 remaining members, a quorum of 3 must respond, but m3, m4 do not/],
}

for (const [what, [states, refused]] of Object.entries(REMOVALS))
  test(`removing ${what} is ${refused ? 'refused' : 'allowed'}`, () => {
    const members = [...states].map((state, i) => judged(`m${i}`, state !== '-'))
    const refusal = checkMemberRemoval(members, members[0] ?? judged('', false))
    if (refused) assert.match(refusal ?? '', refused)
    else assert.is(refusal, undefined)
  })

test('a learner can always be removed', () => {
  const learner = judged('l', false, true)
  assert.is(checkMemberRemoval([judged('a', false), learner], learner), undefined)
})

const reports = (states: string): MemberReport[] =>
  [...states].map((state, i) => ({
    id: String(i),
    name: `m${i}`,
    role: state === 'l' ? 'learner' : 'member',
    answers: state !== '-',
    clientUrls: [],
    peerUrls: [],
    alarms: state === 'f' ? ['NOSPACE'] : [],
  }))

const CONDITIONS: Readonly<Record<string, readonly [available: string, tolerant: string, space: string]>> = {
  '+': ['True', 'False', 'True'],
  '++': ['True', 'False', 'True'],
  '+++': ['True', 'True', 'True'],
  '++-': ['True', 'False', 'True'],
  '+--': ['False', 'False', 'True'],
  '++l': ['True', 'False', 'True'],
  '++f': ['True', 'True', 'False'],
  '++++-': ['True', 'True', 'True'],
}

for (const [states, expected] of Object.entries(CONDITIONS))
  test(`members ${states} are available, fault tolerant, with space: ${expected.join(', ')}`, () => {
    assert.equal(
      conditionsOf(reports(states)).map(({ status }) => status),
      expected,
    )
  })

test('an etcd member that is out of space is reported with the next step', () => {
  const { message } = conditionsOf(reports('+f+')).find(({ type }) => type === 'SpaceLeft') ?? { message: '' }
  assert.match(message, /^m1 ran out of space.*flotilla etcd disarm/)
})

test('servers prefer the local member and never use learners', () => {
  const members = [
    { clientURLs: ['https://c'], isLearner: false },
    { clientURLs: ['https://l'], isLearner: true },
    { clientURLs: ['https://b'], isLearner: false },
    { clientURLs: ['https://a'], isLearner: false },
  ]
  assert.equal(voterClientUrls(members, 'https://b'), ['https://b', 'https://a', 'https://c'])
})

const COMMAND: Omit<EtcdCommand, 'bootstrap'> = {
  member: {
    name: 'b',
    phase: 'joining',
    clientListen: '0.0.0.0:2379',
    peerListen: '0.0.0.0:2380',
    clientUrl: 'https://10.0.0.2:2379',
    peerUrl: OURS,
    endpoints: [],
  },
  dataDirectory: '/d/etcd',
  files: { ca: 'ca', server: { certificate: 's', key: 'sk' }, peer: { certificate: 'p', key: 'pk' } },
}

test('etcd opens no plaintext port and requires more than a certificate from the CA', () => {
  const peers = [
    { name: 'a', url: 'https://10.0.0.1:2380' },
    { name: 'b', url: OURS },
  ]
  const words = etcdArguments({ ...COMMAND, bootstrap: { state: 'existing', peers } })
  assert.not.ok(words.some((word) => word.includes('http://')))
  for (const word of [
    '--client-cert-auth=true',
    '--peer-client-cert-auth=true',
    `--client-cert-allowed-hostname=${CLIENT_NAME}`,
    `--peer-cert-allowed-cn=${PEER_USER}`,
    `--initial-cluster=a=https://10.0.0.1:2380,b=${OURS}`,
    '--initial-cluster-state=existing',
    '--max-request-bytes=10485760',
  ])
    assert.ok(words.includes(word), word)
  assert.not.ok(words.some((word) => word.startsWith('--quota-backend-bytes')))
})

test('etcd truncates its raft log every 10,000 entries, whatever its version', () => {
  assert.ok(etcdArguments({ ...COMMAND, bootstrap: { state: 'new', peers: [] } }).includes('--snapshot-count=1000'))
})

const versionOutput = (version: string) => `etcd Version: ${version}\nGit SHA: 1a2b\nGo Version: go1.19.8\n`
const VERSIONS: readonly (readonly [parsed: string, wantsDiscovery: boolean, fault: RegExp | undefined])[] = [
  [versionOutput('3.4.23'), true, undefined],
  [versionOutput('3.5.0-rc.1'), true, undefined],
  [versionOutput('3.7.0'), false, undefined],
  [versionOutput('3.7.0'), true, /is etcd 3\.7\.0, which no longer supports --discovery: .*--cluster-init .*--join/],
  [versionOutput('3.3.25'), false, /is etcd 3\.3\.25, which is too old: install 3\.4/],
  [versionOutput('2.3.7'), false, /too old/],
  [versionOutput('4.0.0'), false, /too new/],
  ['bash: --version: invalid option', false, /is not etcd .*invalid option.*--etcd-binary/],
  ['', false, /is not etcd/],
]

test('an unsupported etcd is rejected by its version', () => {
  for (const [parsed, wantsDiscovery, fault] of VERSIONS) {
    const found = checkEtcdVersion(parsed, wantsDiscovery)
    if (fault === undefined) assert.is(found, undefined)
    else assert.match(found ?? '', fault)
  }
})

test('a discovery URL replaces the member list', () => {
  const words = etcdArguments({ ...COMMAND, bootstrap: { state: 'discovery', url: 'http://d/1' }, quotaBytes: 7 })
  assert.ok(words.includes('--discovery=http://d/1') && words.includes('--quota-backend-bytes=7'))
  assert.not.ok(words.some((word) => word.startsWith('--initial-cluster')))
})

const LINES: Readonly<Record<string, readonly [level: string, text: string]>> = {
  '{"level":"info","ts":"t","caller":"c","msg":"raft"}': ['debug', 'raft'],
  '{"level":"warn","msg":"slow"}': ['info', 'slow'],
  '{"level":"fatal","msg":"listen"}': ['error', 'listen'],
  'panic: no': ['info', 'panic: no'],
  '7': ['info', '7'],
}

for (const [line, [level, text]] of Object.entries(LINES))
  test(`the etcd log line ${line} is logged at ${level}`, () => {
    const parsed = parseEtcdLogLine(line)
    assert.equal([parsed.level, parsed.text], [level, text])
  })

test('servers are grouped into slices by port and address type, the largest named "flotilla"', () => {
  const slices = buildEndpointSlices([
    { host: '10.0.0.3', port: 6443 },
    { host: '10.0.0.1', port: 7443 },
    { host: 'fd00::1', port: 6443 },
    { host: '10.0.0.2', port: 6443 },
    { host: '10.0.0.2', port: 6443 },
  ])
  const shown = [...slices].map(([name, { addressType, endpoints, ports }]) => [
    name,
    addressType,
    ports[0]?.port,
    endpoints.flatMap(({ addresses }) => addresses),
  ])
  assert.equal(shown, [
    ['flotilla', 'IPv4', 6443, ['10.0.0.2', '10.0.0.3']],
    ['flotilla-ipv4-7443', 'IPv4', 7443, ['10.0.0.1']],
    ['flotilla-ipv6-6443', 'IPv6', 6443, ['fd00::1']],
  ])
  assert.is(buildEndpointSlices([]).size, 0)
})

test.run()
