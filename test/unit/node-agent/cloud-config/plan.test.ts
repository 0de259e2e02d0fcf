/** The order of steps: users precede their files, and networks precede the units that need them. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { addressesOf } from '../../../../node-agent/cloud-config/host.ts'
import { planCloudConfig, type Step } from '../../../../node-agent/cloud-config/plan.ts'
import { readUserData } from '../../../../node-agent/cloud-config/read.ts'

const test = suite('plans of cloud-configs')

function planned(text: string, known: Partial<Parameters<typeof planCloudConfig>[1]> = {}): string[] {
  const read = readUserData(Buffer.from(`#cloud-config\n${text}`))
  if (read.is !== 'cloud-config') throw new Error(read.findings.map(({ message }) => message).join('\n'))
  return planCloudConfig(read.config, { hostname: 'm1', addresses: {}, environment: '', ...known }).map(describe)
}

function describe(step: Step): string {
  if (step.do === 'hostname') return `hostname ${step.name}`
  if (step.do === 'user') return `user ${step.user.name}`
  if (step.do === 'keys') return `keys ${step.user}: ${step.keys}`
  if (step.do === 'command') return `${step.command} ${step.unit}`
  return `${step.do} ${'path' in step ? step.path : 'unit' in step ? step.unit : 'name' in step ? step.name : step.user}`
}

test('the order is hostname, users, files, units, network, commands', () => {
  const steps = planned(`coreos:
  units:
  - name: a.service
    command: restart
    enable: true
    runtime: true
    drop_ins: [{name: 1.conf, content: "[Service]"}]
  - {name: b.service, mask: true}
  - {name: c.network, content: "[Match]", command: start}
write_files: [{path: /f}]
manage_etc_hosts: localhost
ssh_authorized_keys: [K, K]
users: [{name: u}]
hostname: h
`)
  assert.equal(steps, [
    ...['hostname h', 'user u', 'user core', 'keys core: K', 'file /f', 'file /etc/hosts'],
    ...['unmask /run/systemd/system/a.service', 'file /run/systemd/system/a.service.d/1.conf'],
    ...['mask /etc/systemd/system/b.service', 'file /etc/systemd/network/c.network'],
    ...['enable a.service', 'restart systemd-networkd.service', 'restart a.service'],
  ])
})

test('a daemon without content starts its compatibility unit, and one with content is an ordinary unit', () => {
  const text = `coreos:
  units:
  - {name: etcd2.service, command: restart, enable: true}
  - {name: locksmithd.service, command: start}
  - {name: etcd.service, command: start, content: "[Service]\\nExecStart=/opt/etcd"}
`
  const own = ['file /etc/systemd/system/etcd.service', 'start etcd.service']
  assert.equal(planned(text), [own[0], 'start etcd2.service', own[1]])
  assert.equal(planned(text, { hasUnit: () => true }), own)
})

test('known addresses are written to /etc/environment unless the cloud-config writes it', () => {
  const addresses = addressesOf('A=1\nCOREOS_PUBLIC_IPV4="192.0.2.7"\n', '10.0.0.5')
  assert.equal(addresses, { private_ipv4: '10.0.0.5', public_ipv4: '192.0.2.7' })
  assert.equal(planned('', { addresses }), ['file /etc/environment'])
  assert.equal(planned('', { addresses, environment: 'COREOS_PRIVATE_IPV4=a\nCOREOS_PUBLIC_IPV4=b\n' }), [])
  assert.equal(planned('write_files: [{path: /etc/environment}]', { addresses }), ['file /etc/environment'])
})

test.run()
