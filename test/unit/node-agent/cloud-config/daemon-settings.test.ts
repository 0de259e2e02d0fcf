/** How the sections of the CoreOS daemons map to Flotilla settings. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  type DaemonSettings,
  readDaemonSettings,
  rebootLabels,
} from '../../../../node-agent/cloud-config/daemon-settings.ts'
import { planCloudConfig } from '../../../../node-agent/cloud-config/plan.ts'
import { readUserData } from '../../../../node-agent/cloud-config/read.ts'

const test = suite('sections of daemons')

function configOf(sections: string) {
  const read = readUserData(Buffer.from(`#cloud-config\ncoreos:\n${sections.replace(/^/gm, '  ')}\n`))
  if (read.is !== 'cloud-config') throw new Error(read.findings.map(({ message }) => message).join('\n'))
  return { config: read.config, findings: read.findings.map(({ line, message }) => `${line}: ${message}`) }
}

const URL = 'https://10.0.0.1:6443/#machine:abc123.0123456789abcdef:sha256:0123'

const BOTH_PORTS = '127.0.0.1:4001,127.0.0.1:2379'

const ROWS: readonly (readonly [sections: string, parts: Partial<DaemonSettings>])[] = [
  [`etcd:\n  discovery: ${URL}`, { discovery: URL }],
  [`etcd2:\n  name: n\n  discovery: ${URL}`, { discovery: URL, name: 'n' }],
  ['etcd2:\n  name: 0123\n  debug: false', { name: '0123' }],
  [
    'fleet:\n  public-ip: $public_ipv4\n  metadata: region=us,disk=ssd',
    { address: '192.0.2.1', labels: { region: 'us', disk: 'ssd' } },
  ],
  ['flannel:\n  interface: eth0', { interface: 'eth0' }],
  ['update:\n  reboot-strategy: off', { reboots: { strategy: 'off', window: undefined } }],
  [
    'update:\n  group: beta\n  server: https://a.example/os',
    { labels: { 'flotilla.dev/update-group': 'beta' }, channel: { url: 'https://a.example/os', name: 'beta' } },
  ],
  ['flannel:\n  interface: $private_ipv4', { address: '192.0.2.1' }],
  ['etcd:\n  addr: $private_ipv4:4001', { agent: { FLOTILLA_ETCD_V2_BRIDGE_PORTS: '4001' } }],
  [
    'etcd2:\n  listen-client-urls: http://0.0.0.0:2379,http://localhost:4001',
    { agent: { FLOTILLA_ETCD_V2_LISTEN: BOTH_PORTS, FLOTILLA_ETCD_V2_BRIDGE_PORTS: '2379' } },
  ],
  ['units:\n- {name: etcd2.service, enable: true}', { agent: { FLOTILLA_ETCD_V2_LISTEN: BOTH_PORTS } }],
  [
    'units:\n- {name: flanneld.service, enable: true}',
    { needsNetwork: true, agent: { FLOTILLA_DOCKER_OVERLAY: 'true', FLOTILLA_ETCD_V2_BRIDGE_PORTS: '' } },
  ],
  ['units:\n- name: locksmithd.service\n  mask: true', { reboots: { strategy: 'off', window: undefined } }],
  [
    'locksmith:\n  window_start: Thu 04:00\n  window_length: 1h30m',
    { reboots: { strategy: undefined, window: { start: 'Thu 04:00', length: '1h30m' } } },
  ],
  [
    `units:\n- name: flanneld.service\n  drop_ins:\n  - name: 50-net.conf\n    content: |\n      [Service]\n      ExecStartPre=/usr/bin/etcdctl set /coreos.com/network/config '{ "Network": "10.1.0.0/16" }'`,
    { network: '{ "Network": "10.1.0.0/16" }' },
  ],
]

for (const [sections, wanted] of ROWS)
  test(sections.replaceAll('\n', ' '), () => {
    const { config, findings } = configOf(sections)
    const parts = readDaemonSettings(config)
    const given = Object.fromEntries(Object.entries(parts).filter(([, value]) => value !== undefined))
    assert.equal(given, { labels: {}, agent: {}, ...wanted })
    assert.equal(findings, [])
    const steps = planCloudConfig(config, { hostname: 'm1', addresses: {}, environment: '' })
    assert.equal(steps, [], 'nothing of the daemons themselves is written or started')
  })

test('ineffective settings are reported once per section', () => {
  const { findings } = configOf('etcd:\n  name: a\n  cors: a\n  peer-addr: 10.0.0.5:7001\nfleet:\n  verbosity: 1')
  assert.match(
    findings.join('\n'),
    /^5: cors, peer_addr of etcd have no effect here: .*\n8: verbosity of fleet has no effect here: .*$/,
  )
})

test('fleet-wide settings become machine labels', () => {
  const window = { start: 'Thu 04:00', length: '1h30m' }
  assert.equal(rebootLabels({ strategy: 'etcd-lock', window }), {
    'flotilla.dev/reboot-strategy': 'etcd-lock',
    'flotilla.dev/reboot-window': 'Thu-04-00_1h30m',
  })
})

test.run()
