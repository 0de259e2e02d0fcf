/** Follows docs/getting-started/install.md on a plain Debian 13, with or without a host firewall. One guest is both the server and the machine. */
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { hardwareArguments, QEMU } from '../../../bin/os/run/qemu.ts'
import { copyPackage } from '../builds/packages.ts'
import { commandsBelow, createManualRunner } from '../clients/manual.ts'
import { COUNTED_CLOCK, Guest, publicKey, SSH_KEY } from './guest.ts'
import { HOME, runIsolated, shell, WORK } from './host.ts'
import { fetchKubeconfig, LEAN_KERNEL } from './page.ts'
import { deployWorkloads, expectWorkloads } from './workloads.ts'

/** It does not depend on the build of Flotilla. */
const DEBIAN = join(HOME, 'debian')
/** The guest reaches no mirror, so the packages that Flotilla recommends are installed beforehand. */
const PACKAGES =
  `linux-image-cloud-amd64 systemd-sysv udev dbus libpam-systemd libnss-myhostname apparmor openssh-server sudo curl
procps kmod zstd iproute2 nftables conntrack docker.io docker-cli ufw firewalld`.split(/\s/)

const SET_UP = `useradd -m -s /bin/bash -p '*' core
echo 'core ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/core
echo web-1 >/etc/hostname
echo '127.0.0.1 localhost' >/etc/hosts
echo 'nameserver 10.0.2.3' >/etc/resolv.conf
printf '[Match]\\nName=en*\\n[Network]\\nDHCP=ipv4\\n' >/etc/systemd/network/wired.network
systemctl enable systemd-networkd
systemctl disable firewalld apt-daily.timer apt-daily-upgrade.timer
grep -ls 'flags=(unconfined)' /etc/apparmor.d/* | grep -v runc | xargs rm
`

export async function buildDebian(): Promise<void> {
  if (existsSync(`${DEBIAN}/disk.img`)) return
  await publicKey()
  writeFileSync(join(WORK, 'set-up.sh'), SET_UP)
  await shell(`mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)
    rm -rf ${DEBIAN}; mkdir ${DEBIAN}; cd ${DEBIAN}
    unshare --mount mmdebstrap --variant=minbase --dpkgopt=force-unsafe-io --include=${PACKAGES.join()} trixie tree "deb $mirror trixie main"
    chroot tree sh -e <${WORK}/set-up.sh
    install -D -m 644 ${SSH_KEY}.pub tree/home/core/.ssh/authorized_keys
    cp -L tree/vmlinuz tree/initrd.img .
    mke2fs -q -t ext4 -d tree disk.partial 6G; rm -rf tree; mv disk.partial disk.img`)
}

export interface Firewall {
  /** Enables it, with the ports of docs/getting-started/requirements.md and SSH open. */
  readonly enable: string
  readonly reload: string
}

/** Boots a guest with one core and 2 GiB, which has the package in /root. `driveOptions` are appended to its `-drive`. */
export async function bootDebian(driveOptions = ''): Promise<Guest> {
  await buildDebian()
  await copyPackage(join(WORK, 'package'))
  const consoleFile = join(WORK, 'console.log')
  const disk = `format=raw,file=${DEBIAN}/disk.img,snapshot=on${driveOptions}`
  const forwards = ['2222-:22', '6443-:6443', '8080-:8080', '30080-:30080'].map(
    (ports) => `,hostfwd=tcp:127.0.0.1:${ports}`,
  )
  const command = [
    QEMU,
    ...hardwareArguments({ accelerator: 'tcg', cpus: 1, memory: 2 ** 31, consoleFile, disk }),
    `-kernel ${DEBIAN}/vmlinuz -initrd ${DEBIAN}/initrd.img -append 'root=/dev/vda rw console=ttyS0 loglevel=4 ${LEAN_KERNEL.join(' ')} systemd.show_status=true'`,
    `-nic user,model=virtio-net-pci,ipv6=off${forwards.join('')} ${COUNTED_CLOCK}`,
    `-drive if=virtio,format=raw,readonly=on,file=$(ls package/*.deb)`,
  ]
  const guest = await Guest.start(command.join(' '), consoleFile)
  await guest.until('the boot', () => /Started .*ssh\.service/.test(guest.console))
  const deb = (await shell('cd package; stat -c "%n %s" *.deb')).trim().split(' ')
  await guest.run(`head -c ${deb[1]} /dev/vdb >/root/${deb[0]}`)
  return guest
}

/** Installs the server and the agent, and deploys the workloads of `deployWorkloads`. */
export async function installOn(guest: Guest): Promise<void> {
  const asRoot = (text: string) => guest.ssh(`sudo -i sh -c '${text}'`)
  const commands = commandsBelow('getting-started/install.md', 'Without SSH').filter(({ host }) =>
    ['server', 'web-1'].includes(host),
  )
  const follow = createManualRunner({ server: asRoot, 'web-1': asRoot }, new Map())
  await follow(commands.filter(({ host, text }) => host === 'server' || !text.startsWith('apt ')))
  await fetchKubeconfig(guest)
  await deployWorkloads(guest)
}

export async function installBehind({ enable, reload }: Firewall): Promise<void> {
  const guest = await bootDebian()
  await guest.run(enable)
  await installOn(guest)

  const curl = async (port: number) => (await runIsolated(['curl', '-s', '-m', '15', `127.0.0.1:${port}`])).stdout
  const expectReachable = async () => {
    await expectWorkloads(guest)
    await guest.until('the node port', async () => (await curl(30_080)).startsWith('notes-'))
    await guest.until('DNS and the Service from a pod', async () =>
      (await guest.kubectl('exec deploy/notes -- wget -qO- notes')).startsWith('notes-'),
    )
  }
  await expectReachable()
  assert.is(await curl(8080), '', 'the firewall blocks the port of the unit')
  await guest.run(reload)
  await expectReachable()
}
