import type { Command } from 'commander'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { processIo } from '../../../../bin/cli/terminal/io.ts'
import { plain } from '../../../../bin/cli/terminal/output.ts'
import { ITEMS, type ItemResult, judgeChecklist } from '../../../../bin/production/checklist.ts'
import { type FactName, LISTED_KINDS } from '../../../../bin/production/facts.ts'
import type { Host } from '../../../../bin/production/hosts.ts'
import { findMaintainedName } from '../../../../bin/production/maintained-names.ts'
import { formatItems } from '../../../../bin/production/report.ts'
import type { DNSName } from '../../../../crds/dns/dns-name.ts'
import { MANAGED_BY, MANAGED_BY_LABEL } from '../../../../crds/kubernetes/compose-labels.ts'
import { ENFORCE_LABEL } from '../../../../lib/domain/workloads/pod-security.ts'
import { programWith } from '../../../support/clients/cli.ts'
import { splitArguments } from '../../../support/clients/production.ts'
import { deployment, inNamespace, podSpec, serviceUnit, workload } from '../../../support/objects/workload-objects.ts'

const test = suite('the production checklist')
type Overrides = Partial<Record<FactName, unknown>>

const HOST: Host = {
  hardware: { cores: 2, memoryGiB: 3.7, diskGiB: 37 },
  isServer: true,
  isInstalled: true,
  disabledServices: [],
  nodeVersion: '24.11.0',
  isClockSynchronized: true,
  apt: { installsUpdates: true, rebootsItself: false },
}
const LABELS = { app: 'web' }

const named = (name: string, fields: object = {}) => ({
  metadata: { name, namespace: 'default', labels: LABELS },
  ...fields,
})
const observed = (value: unknown) => new Map([['m1', { value }]])
const host = (fields: Partial<Host>) => ({ hosts: observed({ ...HOST, ...fields }) })
const machine = (name: string, status: object = {}) =>
  named(name, { status: { machineID: name, networks: [], ...status } })
const members = (...states: boolean[]) => ({
  etcdMembers: states.map((answers, at) => ({
    name: `s${at}`,
    role: 'member',
    answers,
    peerUrls: [`https://10.0.0.${at}:2380`],
    clientUrls: [],
  })),
})
const serverMachine = (status: string) => ({
  machines: [machine('m2', { addresses: [{ address: '10.0.0.2' }], conditions: [{ type: 'Ready', status }] })],
})
const pod = (name: string) => named(name, { spec: { ...podSpec(), nodeName: 'm1' } })
const budget = (name: string) => named(name, { spec: { selector: {} } })
const policy = (spec: object) => ({ updatePolicies: [named('default', { spec })] })
const web = (replicas: number, fields = {}) => ({
  deployments: [inNamespace('default', deployment('web', podSpec(undefined, {}, fields), { replicas }))],
  services: [named('web', { spec: { selector: LABELS, ports: [{ protocol: 'TCP', port: 80 }] } })],
})
const COMPOSE_LABELS = { [MANAGED_BY_LABEL]: MANAGED_BY }
const composeWeb = (replicas: number) => {
  const template = { metadata: { labels: { ...LABELS, ...COMPOSE_LABELS } }, spec: podSpec() }
  return {
    ...web(replicas),
    deployments: [named('web', { spec: { replicas, selector: { matchLabels: LABELS }, template } })],
  }
}
const backup = (phase: string, time: string, warnings: string[] = []) => ({
  metadata: { name: 'git', namespace: 'kube-system', creationTimestamp: time },
  spec: { source: { kind: 'Unit', name: 'git.service' } },
  status: { phase, snapshotTime: time, warnings },
})

const DEFAULTS: Overrides = {
  ...Object.fromEntries(Object.keys(LISTED_KINDS).map((name) => [name, []])),
  ...host({}),
  ...members(true, true, true),
  now: new Date('2026-12-01'),
  announcedServers: 1,
  clocks: {},
  machines: [machine('m1', { addresses: [{ address: '192.0.2.1' }] })],
  services: [named('kubernetes', { spec: { clusterIP: '10.96.0.1' } })],
  machineLosses: { results: [] },
  heartbeatSecrets: [],
}
const STATE = { units: [{ ...serviceUnit('git.service', 'StateDirectory=git'), status: { machineName: 'm1' } }] }
const SCHEDULED = {
  ...STATE,
  backupPolicies: [named('default', { spec: { units: {}, schedule: '@daily', restoreTest: { schedule: '@weekly' } } })],
}
const GRANT = { roleRef: { name: 'edit' }, subjects: [{ kind: 'User', name: 'anna' }] }
const CROWDED = { ...web(2), pods: [pod('a'), pod('b')] }

const [M1, M2, M3, OTHER] = ['192.0.2.1', '192.0.2.2', '192.0.2.3', '198.51.100.1']
const proxyMachine = (name: string, address: string, status: string) => ({
  metadata: { name, annotations: { 'flotilla.dev/public-address': address } },
  status: {
    conditions: [
      { type: 'Ready', status: 'True' },
      { type: 'IngressReady', status },
    ],
  },
})
const site = (addresses: string[], maintainedBy?: object) => ({
  sites: new Map([['shop.example', { value: { addresses, maintainedBy } }]]),
  machines: [proxyMachine('m1', M1, 'True'), proxyMachine('m2', M2, 'True'), proxyMachine('m3', M3, 'False')],
})
const dnsName = (status: string, ...addresses: string[]) =>
  named('shop.example', { status: { addresses, conditions: [{ type: 'Ready', status }] } })
const floating = (activeReplicas: number) => {
  const content = `[Service]\nEnvironment=FLOATING_ADDRESS=${OTHER}\n[X-Fleet]\nGlobal=true\n`
  return { units: [named('address.service', { spec: { content }, status: { activeReplicas } })] }
}
const TRUSTED = {
  ingressClasses: [
    { metadata: { name: 'flotilla', annotations: { 'ingress.flotilla.dev/trusted-proxies': '198.51.100.0/24' } } },
  ],
}
const DECLARED = { 'flotilla.dev/claims': 'replicas' }
const database = (image: string, machines: string[], annotations = {}) => {
  const template = named('db', { spec: { containers: [{ image }] } })
  const spec = { replicas: machines.length, selector: { matchLabels: LABELS }, template }
  return {
    statefulSets: [{ metadata: { ...template.metadata, annotations }, spec }],
    services: web(1).services,
    pods: machines.map((nodeName, at) => named(`db-${at}`, { spec: { ...podSpec(), nodeName } })),
  }
}

/** For each item, facts that fail it, with a part of the text that it must print. */
const FAILURES: readonly (readonly [id: string, expected: string, facts: Overrides])[] = [
  ['hardware', '1.9 of 3 GiB of memory', host({ hardware: { cores: 2, memoryGiB: 1.9, diskGiB: 37 } })],
  ['services', 'machine init', host({ isInstalled: false })],
  ['services', 'enable flotilla-agent', host({ disabledServices: ['flotilla-agent'] })],
  ['nodejs', 'end of life on 2026-04-30', host({ nodeVersion: '20.19.2' })],
  ['clocks', 'exec m1', host({ isClockSynchronized: false })],
  ['clocks', 'is ahead', { clocks: { cause: { reason: 'ClockSkew', message: 'm1 is ahead' } } }],
  ['machine-ids', 'reboot m2', { machines: [machine('m1'), machine('m2', { machineID: 'm1' })] }],
  ['address-ranges', 'Service range', { machines: [machine('m1', { networks: ['10.96.4.0/24'] })] }],
  ['live-restore', 'is off', { dockerDaemons: observed({ isResponding: true }) }],
  ['servers', '2 of 3', members(true, true)],
  ['servers', 'etcd remove s2', members(true, true, false)],
  ['servers', 'machine remove m2 --force', { ...members(true, true, false), ...serverMachine('Unknown') }],
  ['servers', 'machine remove m2"', { ...members(true, true, false), ...serverMachine('True') }],
  ['servers', 'etcd status', members(false, false, false)],
  ['servers', 'move its data', { etcdMembers: undefined }],
  ['spare-room', 'fewer than two', {}],
  ['dns', 'only m1', site([M1, '2001:db8::1'])],
  ['dns', 'ingress dns add', site([M1])],
  ['dns', `no machine has ${OTHER}`, site([M1, M2, OTHER])],
  ['dns', 'points to m3', site([M1, M2, M3])],
  ['dns', 'only m1', site([M1], dnsName('True', M1, M2))],
  ['dns', 'is not maintained', site([M1, M2], dnsName('False', M1, M2))],
  ['dns', 'fewer than two addresses', { ...site([OTHER], dnsName('True', M1)), ...TRUSTED }],
  ['dns', 'fewer than two machines can hold', { ...site([OTHER]), ...floating(1) }],
  ['requests', '--cpu CPU --memory MEMORY', web(1)],
  ['probes', '--probe-port 80', web(1)],
  ['replicas', '--replicas 2', web(1)],
  ['replicas', 'flotilla why', web(2)],
  ['replicas', 'only one member', database('etcd', ['m1'], DECLARED)],
  ['replicas', 'members are on m1', database('etcd', ['m1', 'm1', 'm2'], DECLARED)],
  ['replicas', '--spread', CROWDED],
  [
    'replicas',
    'rebalance',
    { ...CROWDED, ...web(2, { topologySpreadConstraints: [{ topologyKey: 'kubernetes.io/hostname' }] }) },
  ],
  [
    'replicas',
    'volume move',
    {
      ...CROWDED,
      deployments: [],
      statefulSets: [inNamespace('default', workload('StatefulSet', 'web', podSpec(), { replicas: 2 }))],
    },
  ],
  [
    'replicas',
    'autoscaler',
    { ...web(2), autoscalers: [named('web', { spec: { scaleTargetRef: { kind: 'Deployment', name: 'web' } } })] },
  ],
  ['budgets', 'no budget', web(2)],
  ['budgets', 'overlap', { ...web(2), budgets: [budget('a'), budget('b')] }],
  ['unit-state', 'unit/git.service --failover none', STATE],
  ['backups', 'not enabled', {}],
  [
    'backups',
    'denied',
    { repositories: [named('default', { spec: {}, status: { serverBackup: { error: 'denied' } } })] },
  ],
  ['volume-backups', 'schedule --all', STATE],
  ['volume-backups', 'backup failed', { ...SCHEDULED, backups: [backup('Failed', '2026-11-30')] }],
  ['volume-backups', 'overdue', { ...SCHEDULED, backups: [backup('Completed', '2026-11-20')] }],
  ['restore-tests', '--restore-tests', STATE],
  ['restore-tests', 'volume check unit/git.service', SCHEDULED],
  ['wireguard', 'network set', {}],
  ['legacy-clients', 'clients deny', { legacyClients: { isDenied: false } }],
  [
    'unit-writers',
    "'a; b'",
    {
      clusterRoles: [named('edit', { rules: [{ apiGroups: ['*'], resources: ['units'], verbs: ['patch'] }] })],
      clusterRoleBindings: [named('a; b', GRANT)],
    },
  ],
  ['tenants', 'delete rolebinding', { namespaces: [named('default')], roleBindings: [named('anna', GRANT)] }],
  [
    'tenants',
    'isolation team',
    { namespaces: [named('team')], roleBindings: [{ metadata: { namespace: 'team' }, ...GRANT }] },
  ],
  ['probes', 'healthcheck', composeWeb(1)],
  ['join-tokens', 'forever', { joinTokens: [{ id: 'abcdef', usedBy: [] }] }],
  ['update-window', '--policy default', policy({})],
  ['update-window', 'not coordinated', policy({ strategy: 'off' })],
  ['update-window', 'resume', policy({ windows: [{}], paused: true })],
  ['update-window', 'not selected', policy({ machineSelector: { matchLabels: { zone: 'b' } } })],
  ['auto-updates', 'without a drain', host({ apt: { installsUpdates: true, rebootsItself: true } })],
  ['notifications', 'no receiver has a heartbeat', { receivers: [named('chat')] }],
]

function judgeItems(ids: string[], overrides: Overrides, skips: string[] = []): ItemResult[] {
  const entries = Object.entries({ ...DEFAULTS, ...overrides }).map(([name, value]) => [name, { value }])
  const others = ITEMS.map(({ id }) => id).filter((id) => !ids.includes(id))
  return judgeChecklist(Object.fromEntries(entries), new Set([...others, ...skips]))
}

function judge(id: string, overrides: Overrides = {}): ItemResult {
  return judgeItems([id], overrides).find((item) => item.id === id) as ItemResult
}

function listPrinted(ids: string[], overrides: Overrides, ...skips: string[]): string[] {
  const lines = formatItems(judgeItems(ids, overrides, skips), plain)
  return lines.map((line) => line.trim()).filter((line) => line.startsWith('flotilla '))
}

test('every item reports its failures', () => {
  assert.equal(
    [...new Set(FAILURES.map(([id]) => id))],
    ITEMS.map(({ id }) => id),
  )
  for (const [id, expected, facts] of FAILURES) {
    const result = judge(id, facts)
    assert.is(result.state, 'failed', JSON.stringify(result))
    assert.match(JSON.stringify(result), expected, JSON.stringify(result))
  }
})

test('every printed command parses', async () => {
  const findings = FAILURES.flatMap(([id, , facts]) => judge(id, facts).findings)
  const program = programWith(processIo)
  const disarm = (command: Command): void => {
    // Replaces the action of each leaf, so that only the parser runs.
    if (command.commands.length === 0) command.action(() => undefined)
    for (const subcommand of command.commands) disarm(subcommand)
  }
  disarm(program)
  for (const line of new Set(findings.flatMap(({ commands }) => commands))) {
    assert.match(line, /^flotilla /)
    await program.parseAsync(splitArguments(line.replace('FORMAT', 'slack')), { from: 'user' })
  }
})

test('one command covers all hosts that are not skipped, but each small host needs a replacement', () => {
  const value: Host = {
    ...HOST,
    hardware: { cores: 1, memoryGiB: 1, diskGiB: 10 },
    isClockSynchronized: false,
    disabledServices: ['flotilla-agent'],
    apt: { installsUpdates: false, rebootsItself: false },
  }
  const facts = { hosts: new Map(['m1', 'm2', 'm3'].map((name) => [name, { value }])) }
  assert.equal(listPrinted(['services', 'clocks', 'auto-updates'], facts, 'clocks:m2'), [
    'flotilla exec m1,m2,m3 -- systemctl enable flotilla-agent',
    "flotilla exec m1,m3 -- sh -c 'timedatectl set-ntp true || apt-get -y install systemd-timesyncd'",
    'flotilla machine auto-updates m1 m2 m3',
  ])
  assert.is(listPrinted(['hardware'], facts).filter((line) => line.includes('machine add')).length, 3)
})

test("an application's command includes what would fail next, unless that is skipped", () => {
  const ids = ['probes', 'replicas', 'budgets']
  const probe = 'flotilla set application deployment/default/web --probe-port 80'
  assert.equal(listPrinted(ids, web(1)), [`${probe} --spread --replicas 2 --max-unavailable 1`])
  assert.equal(listPrinted(ids, web(1), 'budgets:deployment/default/web'), [`${probe} --spread --replicas 2`])
  assert.equal(listPrinted(ids, { ...web(1), budgets: [budget('a')] }), [`${probe} --spread --replicas 2`])
  assert.equal(listPrinted(ids, web(1), 'replicas'), [probe])
  const apartByChance = { ...web(2), pods: database('web', ['m1', 'm2']).pods }
  assert.equal(listPrinted(ids, apartByChance, 'budgets'), [`${probe} --spread`])
  assert.equal(listPrinted(['probes'], apartByChance), [probe])
})

test('a Compose service is changed in its file, because its next apply would revert any other change', () => {
  const ids = ['requests', 'probes', 'replicas', 'budgets']
  assert.equal(listPrinted(ids, composeWeb(1)), ['flotilla compose -p default up --wait'])
  assert.equal(listPrinted(['replicas'], { ...CROWDED, ...composeWeb(2) }), ['flotilla rebalance'])
})

test('a Compose worker without ports is not told to run twice', () => {
  const services = [named('web', { spec: { selector: LABELS } })]
  assert.is(judge('replicas', { ...composeWeb(1), services }).findings[0]?.state, 'exempt')
})

test('"set isolation" is the remedy for an open pod, unless the user has written policies', () => {
  const withPolicy = (matchLabels: object) => ({
    namespaces: [{ metadata: { name: 'team', labels: { [ENFORCE_LABEL]: 'baseline' } } }],
    roleBindings: [{ metadata: { namespace: 'team' }, ...GRANT }],
    pods: [{ ...pod('a'), metadata: { name: 'a', namespace: 'team' } }],
    networkPolicies: [{ metadata: { namespace: 'team' }, spec: { podSelector: { matchLabels } } }],
  })
  assert.equal(listPrinted(['tenants'], withPolicy(COMPOSE_LABELS)), ['flotilla set isolation team'])
  assert.equal(listPrinted(['tenants'], withPolicy({ app: 'db' })), ['flotilla apply -f FILE'])
})

test('one command schedules backups and restore tests', () => {
  assert.equal(listPrinted(['volume-backups', 'restore-tests'], STATE), [
    "flotilla volume schedule --all --restore-tests '0 5 * * 0'",
  ])
})

test('a typical rented server passes', () => {
  for (const id of [
    'hardware',
    'services',
    'nodejs',
    'clocks',
    'machine-ids',
    'address-ranges',
    'servers',
    'auto-updates',
  ])
    assert.is(judge(id).state, 'passed', id)
})

test('maintained names, floating addresses and front proxies pass, and static records get advice', () => {
  assert.equal(judge('dns', site([M1, M2], dnsName('True', M1, M2))).findings, [])
  assert.equal(judge('dns', { ...site([OTHER]), ...floating(2) }).findings, [])
  assert.equal(judge('dns', { ...site([OTHER]), ...TRUSTED }).findings, [])
  assert.match(JSON.stringify(judge('dns', site([M1, M2]))), /"passed".*ingress dns add/)
})

test('a maintained name is found through CNAME records and wildcards', async () => {
  const names = [named('fleet.test'), named('*.apps.test')] as unknown as DNSName[]
  const aliases: Record<string, string> = { www: 'shop', shop: 'Fleet.test', 'cdn.apps.test': 'other', loop: 'loop' }
  const find = (name: string) => findMaintainedName(name, names, async (alias) => aliases[alias])
  assert.is(await find('www'), names[0])
  assert.is(await find('wiki.apps.test'), names[1])
  for (const name of ['cdn.apps.test', 'apps.test', 'loop']) assert.is(await find(name), undefined, name)
})

test('a single database gets advice for its kind, and a replicated one passes', () => {
  const report = (image: string) => JSON.stringify(judge('replicas', database(image, ['m1'])))
  assert.match(report('registry.test:5000/postgres:15'), 'docs/guides/replicated-postgresql.md')
  assert.match(report('redis'), 'Sentinel')
  assert.not.match(report('umami:postgresql-latest'), 'failover')
  assert.equal(judge('replicas', database('patroni:17', ['m1', 'm2', 'm3'], DECLARED)).findings, [])
})

test('a set whose only Service selects its primary needs a budget', () => {
  const services = [named('db', { spec: { selector: { ...LABELS, role: 'master' } } })]
  const facts = { ...database('patroni:17', ['m1', 'm2', 'm3'], DECLARED), services }
  assert.match(JSON.stringify(judge('budgets', facts)), 'no budget')
})

test('what could not be observed never passes', () => {
  for (const { id, state } of judgeChecklist({}, new Set())) assert.is(state, 'unknown', id)
  assert.is(judge('hardware', { hosts: new Map([['m1', { error: 'the machine is not ready' }]]) }).state, 'unknown')
  assert.is(judge('nodejs', { announcedServers: 3 }).state, 'unknown')
  assert.is(judge('servers', { etcdMembers: undefined, announcedServers: 3 }).state, 'unknown')
  assert.is(judge('dns', site([OTHER, '198.51.100.2'])).state, 'unknown')
})

test('a backup that omitted a mount fails, unlike one with another warning', () => {
  const judgeWarning = (warning: string) =>
    judge('volume-backups', { ...SCHEDULED, backups: [backup('Completed', '2026-12-01', [warning])] }).state
  assert.is(judgeWarning('"/disk" is another file system and was not backed up; give it a volume of its own'), 'failed')
  assert.is(judgeWarning('the upload ran during the pause'), 'passed')
})

test('data in a hostPath is reported once for its workload', () => {
  const listFailures = (kind: string, path: string, readOnly = false) => {
    const ownerReferences = [{ kind, name: 'db', controller: true }]
    const spec = {
      containers: [{ volumeMounts: [{ name: 'v', readOnly }] }],
      volumes: [{ name: 'v', hostPath: { path } }],
    }
    const pods = ['db-0', 'db-1'].map((name) => ({ metadata: { name, namespace: 'shop', ownerReferences }, spec }))
    return judge('volume-backups', { pods }).findings.map(({ state, subject }) => `${state} ${subject}`)
  }
  assert.equal(listFailures('StatefulSet', '/srv/db'), ['failed statefulset/shop/db'])
  assert.equal(listFailures('StatefulSet', '/srv/db', true), [])
  assert.equal(listFailures('StatefulSet', '/var/run/docker.sock'), [])
  assert.equal(listFailures('DaemonSet', '/srv/db'), [])
})

test.run()
