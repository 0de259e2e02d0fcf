// deadline: 400 s
/** The items of `flotilla status --production` that inspect an installed host. */
import * as assert from 'uvu/assert'
import { fixItem, untilItem } from '../../support/clients/production.ts'
import { suiteOf } from '../../support/requirements.ts'
import { openSshHosts, type SshHosts } from './hosts.ts'

const test = suiteOf('the production checks on a host', { needs: ['lab', 'mmdebstrap', 'sshd', 'wireguard'] })
let hosts: SshHosts

test.before(async () => {
  hosts = await openSshHosts(['docker.io', 'nftables', 'wireguard-tools', 'wireguard-go', 'unattended-upgrades'])
  await hosts.create('host1')
  await hosts.providePackage()
  const { code, output } = await hosts.workstation('flotilla machine add --server root@host1')
  assert.is(code, 0, output)
})
test.after(async () => {
  await hosts?.[Symbol.asyncDispose]()
})

test('every item can be checked', async () => {
  const { code, output } = await hosts.workstation('flotilla status --production')
  assert.is(code, 1, output)
  assert.not.match(output, /^unknown|\(unknown\)/m, output)
  assert.match(output, 'the fleet has 1 of 3 servers')
})

test('the printed command installs unattended-upgrades, and turns off its reboots', async () => {
  await fixItem(hosts.workstation, 'auto-updates')
  const enableReboots = `echo 'Unattended-Upgrade::Automatic-Reboot "yes";' >>50unattended-upgrades`
  await hosts.on('host1', `cd /etc/apt/apt.conf.d; rm 99flotilla-auto-updates; ${enableReboots}`)
  await fixItem(hosts.workstation, 'auto-updates')
})

test('the printed command enables a service that would not start at boot', async () => {
  await untilItem(hosts.workstation, 'services', 'passed')
  await hosts.on('host1', 'systemctl disable flotilla-controllers')
  await fixItem(hosts.workstation, 'services')
})

for (const id of ['live-restore', 'wireguard', 'legacy-clients'])
  test(`${id} passes after its printed command`, async () => {
    await fixItem(hosts.workstation, id)
  })

test.run()
