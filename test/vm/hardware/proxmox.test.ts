import { connect } from 'node:net'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import * as assert from 'uvu/assert'
import { tempDir } from '../../support/temp-dir.ts'
import { COUNTED_CLOCK, publicKey } from '../../support/vm/guest.ts'
import { bootOn, buildImage, noCloudCdrom } from '../../support/vm/hardware.ts'
import { runIsolated, STEP, trace, vmTest } from '../../support/vm/host.ts'
import { within } from '../../support/within.ts'

const MAC = 'bc:24:11:00:00:01'

/** The files that Proxmox generates for `--ciuser ops --sshkeys … --ipconfig0 ip=192.0.2.50/24,gw=192.0.2.1`. */
const generatedFiles = (key: string) => ({
  'meta-data': 'instance-id: 3f786850e387550fdab836ed7e6dc881de23001b\n',
  'vendor-data': '',
  'user-data': `#cloud-config
hostname: node1
manage_etc_hosts: true
fqdn: node1.lab.example
user: ops
ssh_authorized_keys:
  - ${key}
chpasswd:
  expire: False
users:
  - default
package_upgrade: true
`,
  'network-config': `version: 1
config:
    - type: physical
      name: eth0
      mac_address: '${MAC}'
      subnets:
      - type: static
        address: '192.0.2.50'
        netmask: '255.255.255.0'
        gateway: '192.0.2.1'
    - type: nameserver
      address:
      - '192.0.2.1'
      search:
      - 'lab.example'
`,
})

/** QEMU's user networking always has a DHCP server, so the guest is on a tap device. */
const CREATE_NETWORK = 'ip tuntap add tap0 mode tap && ip address add 192.0.2.1/24 dev tap0 && ip link set tap0 up'

const devices = (agentSocket: string) => [
  `-netdev tap,id=net,ifname=tap0,script=no,downscript=no -device virtio-net-pci,netdev=net,mac=${MAC}`,
  '-device piix3-usb-uhci -device usb-tablet -device virtio-balloon-pci -device vmgenid',
  `-chardev socket,id=agent,path=${agentSocket},server=on,wait=off`,
  '-device virtio-serial -device virtserialport,chardev=agent,name=org.qemu.guest_agent.0',
]

async function callGuestAgent(path: string, execute: string) {
  const socket = connect(path)
  try {
    socket.write(`${JSON.stringify({ execute })}\n`)
    const { value } = await within(STEP.timeoutMs, createInterface(socket)[Symbol.asyncIterator]().next(), execute)
    const reply = JSON.parse(value)
    assert.not(reply.error, `${execute}: ${value}`)
    return reply.return
  } finally {
    socket.destroy()
  }
}

vmTest("a VM with Proxmox's defaults and a static address accepts an SSH login, without DHCP", async () => {
  const image = await buildImage('default')
  assert.is((await runIsolated(['sh', '-c', CREATE_NETWORK])).stderr, '')
  const agent = join(tempDir(), 'agent')
  const all = [...devices(agent), await noCloudCdrom(generatedFiles(await publicKey())), COUNTED_CLOCK]
  const guest = await bootOn(
    image,
    { disk: 'virtio-scsi', firmware: 'BIOS', hasSerialPort: false, devices: all.join(' ') },
    { destination: 'ops@192.0.2.50', port: 22 },
  )
  const showing = (text: string) => guest.until(`"${text}"`, async () => (await guest.screen()).includes(text))
  await showing('executed automatically')
  await guest.monitor('sendkey ret')
  await showing('node1 login:')
  await guest.until('an SSH login', async () => (await guest.ssh('systemctl is-active flotilla-os-ready')).code === 0)

  assert.is(
    await guest.run('echo $SUDO_USER; hostname --fqdn; systemctl --failed --no-legend'),
    'ops\nnode1.lab.example',
  )
  assert.match(await guest.run('ip route show default'), /^default via 192\.0\.2\.1 dev \w+ proto static/)
  assert.match(await guest.run('resolvectl dns; resolvectl domain'), /192\.0\.2\.1.*lab\.example/s)
  assert.is(await guest.run('cat /sys/class/tty/console/active'), 'tty0')
  assert.is((await guest.ssh('ping -c 1 192.0.2.1 && editor --version')).code, 0)

  const { stdout } = await runIsolated(['sh', '-c', 'ssh-keyscan -T 300 -t ed25519 192.0.2.50 | ssh-keygen -lf -'])
  const screen = await guest.until('the login prompt after the last boot message', async () => {
    const text = (await guest.screen()).trim()
    return text.endsWith('node1 login:') && !text.includes('still starting') ? text : undefined
  })
  trace(screen)
  assert.match(screen, 'Flotilla OS 1.0 on node1\n')
  assert.match(screen, /^en\w+: 192\.0\.2\.50 /m)
  assert.match(screen, `SSH host key: ${stdout.split(' ')[1]} (ED25519)`)
  assert.not.match(screen, /failed|docker0/)

  // Proxmox uses these for the summary page, for backups and for its Shutdown button.
  assert.match(JSON.stringify(await callGuestAgent(agent, 'guest-network-get-interfaces')), '"192.0.2.50"')
  assert.ok((await callGuestAgent(agent, 'guest-fsfreeze-freeze')) > 0)
  await callGuestAgent(agent, 'guest-fsfreeze-thaw')
  await guest.run('touch /etc/thawed; sync')
  await guest.disconnect()
  connect(agent).end('{"execute":"guest-shutdown"}\n')
  await guest.stopped()
})
