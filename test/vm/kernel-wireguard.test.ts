// deadline: 600 s
/**
 * The agent's network on Debian's kernel, which has WireGuard, in a fleet with two simulated machines. The guest is only
 * an initramfs with this host's programs, and QEMU's user networking puts it behind NAT.
 */
import { readdirSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { basename, dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import * as assert from 'uvu/assert'
import { describePeers } from '../../api-server/diagnosis/explain/pod-network.ts'
import { Subnet } from '../../crds/subnet/subnet.ts'
import { runOrThrow } from '../../lib/os/command.ts'
import { buildTestProgram } from '../support/builds/built-program.ts'
import { rootOf, unpack } from '../support/lab/debian-packages.ts'
import { moveToOwnNetwork, NAMESPACE_REQUIREMENTS } from '../support/lab/own-namespaces.ts'
import { capture } from '../support/network/capture.ts'
import { type RunningProcess, startProcess } from '../support/processes/process.ts'
import { requirement, suiteOf } from '../support/requirements.ts'
import {
  call,
  type NetworkNamespace,
  OUTSIDE,
  type SimulatedFleet,
  startSimulatedFleet,
} from '../support/services/fleet.ts'
import { tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'

const KERNEL = { name: 'cloud-kernel', packages: ['linux-image-cloud-amd64'] }
if (!requirement('root')) unpack(KERNEL)
moveToOwnNetwork()

const test = suiteOf('kernel WireGuard', {
  needs: [...NAMESPACE_REQUIREMENTS, 'nftables', 'wireguard', 'grub in qemu', 'kmod'],
})
const WAIT_OPTIONS = { timeoutMs: 20_000 }
const [SHELL_PORT, PORT] = [2_323, 8_080]
const GUEST_POD = '10.244.3.2'
let fleet: SimulatedFleet
let qemu: RunningProcess | undefined
let pods: NetworkNamespace[]

const init = (agent: string) => `#!/bin/sh
export PATH=/usr/sbin:/usr/bin:/bin
mount -t proc none /proc; mount -t sysfs none /sys; mount -t devtmpfs none /dev
/bin/busybox ln -s /proc/self/fd/0 /dev/stdin
/sbin/modprobe -a virtio_pci virtio_net br_netfilter
cat >/tmp/links <<END
link set lo up
link set eth0 up
addr add 10.0.2.15/24 dev eth0
route add default via 10.0.2.2
link add flotilla-pods up type bridge
addr add 10.244.3.1/24 dev flotilla-pods
netns add pod
link add c2 up master flotilla-pods type veth peer name eth0 netns pod
END
/usr/sbin/ip -batch /tmp/links
for command in 'addr add ${GUEST_POD}/24 dev eth0' 'link set eth0 up' 'route add default via 10.244.3.1'; do /usr/sbin/ip -n pod $command; done
/usr/sbin/ip netns exec pod nc -ll -p ${PORT} -e /bin/sh -c 'read line; echo from-the-guest' &
nc -ll -p ${SHELL_PORT} -e /bin/sh &
while :; do node /agent/${agent} m3 /kubeconfig /data; done
`

async function buildInitramfs(): Promise<string> {
  const [directory, kernel] = [tempDir(), rootOf(KERNEL)]
  const agent = await buildTestProgram(join(import.meta.dirname, '../support/services/machine.ts'))
  writeFileSync(join(directory, 'init'), init(basename(agent)), { mode: 0o755 })
  const script = `mkdir -p root/bin root/sbin root/usr/sbin root/proc root/sys root/dev root/run root/tmp root/var root/etc
    cd root; mv ../init .; ln -s /run var/run; cp ${fleet.kubeconfigPath} kubeconfig; cp -r ${dirname(agent)} agent
    for program in ${process.execPath} $(for name in ip bridge nft wg unshare nsenter modprobe; do command -v $name; done); do
      cp -L $program usr/sbin; cp -L --parents $(ldd $program | grep -o '/[^ ]*' | xargs realpath -s) .
    done
    # A conda-forge build of Node.js loads its private libraries relative to the executable.
    ln -s ${join(process.execPath, '../../lib')} usr/sbin/lib
    cp $(command -v busybox) bin; for name in sh mount cat nc ping kill pidof; do ln -s busybox bin/$name; done
    ln -s /usr/sbin/modprobe sbin; cp -r ${kernel}/lib/modules lib; depmod -b . $(ls lib/modules)
    find . | busybox cpio -o -H newc >../initramfs`
  await runOrThrow('sh', ['-ec', script], { cwd: directory, timeoutMs: 120_000 })
  return join(directory, 'initramfs')
}

function inGuest(script: string): Promise<string> {
  const socket = connect(SHELL_PORT, '127.0.0.1')
  socket.write(`exec 2>&1; ${script}; exit\n`)
  return text(socket)
}

async function matches(read: () => Promise<string>, expected: RegExp, patience = WAIT_OPTIONS): Promise<void> {
  await until(async () => assert.match(await read(), expected) ?? true, { what: String(expected), ...patience }).catch(
    (error: Error) => assert.unreachable(`${error.message}\n${qemu?.lines.slice(-25).join('\n')}`),
  )
}

const peers = async () => describePeers('m3', (await fleet.admin.list(Subnet)).items).join(', ')

async function carriesEncryptedTraffic(): Promise<void> {
  const packets = await capture([], 'lan', async () => {
    for (const pod of pods) {
      await matches(() => call(pod, 'tcp', GUEST_POD, PORT), /^from-the-guest$/)
      await matches(
        () => inGuest(`/usr/sbin/ip netns exec pod ping -c 1 -W 2 -s 1392 ${pod.address}`),
        / 0% packet loss/,
      )
    }
  })
  assert.ok(packets.length > 4 * 1_392, 'the capture sees the traffic')
  assert.not(packets.includes('from-the-guest'))
}

test.before(async () => {
  fleet = await startSimulatedFleet()
  await fleet.admin.patch(Subnet, 'net', { type: 'merge', body: { spec: { backend: { type: 'wireguard' } } } })
  const spec = { cidr: '10.244.3.0/24', parent: 'net', reservation: true, machineName: 'm3' }
  await fleet.admin.create(Subnet, { metadata: { name: 'm3' }, spec })
  const boot = join(rootOf(KERNEL), 'boot')
  const image = join(boot, readdirSync(boot).find((name) => name.startsWith('vmlinuz')) ?? '')
  const machine = `-accel tcg -m 1536 -display none -serial stdio -no-reboot -nic user,model=virtio-net-pci,ipv6=off,hostfwd=tcp:127.0.0.1:${SHELL_PORT}-:${SHELL_PORT}`
  const files = ['-kernel', image, '-initrd', await buildInitramfs()]
  const append = 'console=ttyS0 quiet panic=-1 mitigations=off cryptomgr.notests'
  qemu = await startProcess(['qemu-system-x86_64', ...machine.split(' '), ...files, '-append', append])
  await Promise.all(fleet.machines.map((each) => each.startAgent()))
  pods = await Promise.all(fleet.machines.map((each) => fleet.addContainer(each, 2, PORT)))
  await matches(peers, /^peer m1: direct, peer m2: direct$/, { timeoutMs: 40_000 })
})
test.after(async () => {
  await qemu?.stop('SIGKILL')
  await fleet?.[Symbol.asyncDispose]()
})

test("the agent uses the kernel's device, and its probe succeeds", async () => {
  assert.match(await inGuest('/usr/sbin/ip -json -details link show flannel.wg'), '"info_kind":"wireguard"')
  await carriesEncryptedTraffic()
  await matches(() => inGuest('cat /run/network-state.json'), /"isReady":true/)
})

test('the guest follows a rotation of all keys', async () => {
  const before = await inGuest('wg show flannel.wg public-key')
  const body = { metadata: { annotations: { 'flotilla.dev/rotate-key': '1' } } }
  await fleet.admin.patch(Subnet, 'net', { type: 'merge', body })
  await matches(async () => String(before !== (await inGuest('wg show flannel.wg public-key'))), /true/)
  await carriesEncryptedTraffic()
})

test('the guest reconnects to a peer that has forgotten its session', async () => {
  await fleet.machines[0].run('ip link del flannel.wg')
  await carriesEncryptedTraffic()
})

test('the guest uses a relay, and drops a peer whose lease is deleted', async () => {
  await fleet.machines[1].run(`iptables -A INPUT -p udp -s ${OUTSIDE} -j DROP`)
  await matches(peers, /^peer m1: direct, peer m2: relayed through m1$/)
  await carriesEncryptedTraffic()
  await fleet.admin.delete(Subnet, 'm2')
  await matches(() => inGuest('wg show flannel.wg allowed-ips'), /^\S+\t10\.244\.1\.0\/24\n$/)
  assert.is(await call(pods[0], 'tcp', GUEST_POD, PORT), 'from-the-guest')
})

test.run()
