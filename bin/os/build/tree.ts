/** Turns a Debian root file system into a release of Flotilla OS. */
import { randomUUID } from 'node:crypto'
import { readdir, readFile } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { KEYRING, shippedFiles } from '../../../lib/os/installation.ts'
import { KERNEL_ARGS_FILE, kernelArgsFile } from '../host/grub-menu.ts'
import { initHost } from '../host/init.ts'
import { runAsRoot, type ToolContext } from '../tools.ts'
import type { ImageConfig } from './config.ts'
import { putFile } from './tree-files.ts'

/** RAUC installs only releases with the machine's compatible string. */
export const COMPATIBLE = 'flotilla-amd64'

const SHARE = '/usr/lib/flotilla-os'
/** The last console that exists shows the boot. systemd must not mount partitions or add SSH listeners by itself. */
const KERNEL_ARGUMENTS = [
  'console=tty0',
  'console=ttyS0,115200',
  'loglevel=4',
  'systemd.gpt_auto=no',
  'systemd.ssh_auto=no',
  // Debian's default, "always", pads the sparse heaps of dockerd, containerd and the agent to 2 MiB pages.
  'transparent_hugepage=madvise',
]

const SET_UP = `
useradd --create-home --uid 1000 --shell /bin/bash --password '*' --groups adm,docker,systemd-journal core
chmod 440 /etc/sudoers.d/core
ln -sf ../lib/flotilla-os/init /usr/sbin/init
ln -sf ../run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
mkdir -p /etc/issue.d
ln -s /run/flotilla-os/status.issue /etc/issue.d/flotilla-os.issue

# Flotilla starts etcd and HAProxy itself, and mount.nfs starts rpcbind when it is needed.
systemctl --root=/ disable etcd.service haproxy.service rpcbind.service rpcbind.socket nfs-blkmap.service \\
  apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer e2scrub_reap.service
rm -f /usr/lib/systemd/system/etcd.service /etc/init.d/etcd /etc/init.d/haproxy /etc/rc?.d/*etcd /etc/rc?.d/*haproxy
# These would write copies of the release's own files to /etc, or change GRUB's environment.
systemctl --root=/ disable grub-common.service
systemctl --root=/ mask grub-common.service ldconfig.service systemd-hwdb-update.service
systemctl --root=/ enable systemd-networkd.service flotilla-cloud-config.service \\
  flotilla-os-drives.service flotilla-os-network.service flotilla-os-ready.service flotilla-os-screen.service

# Compiling the AppArmor profiles of programs that are not installed would slow down the first boot.
for profile in $(dpkg-query --listfiles apparmor | grep -x '/etc/apparmor.d/[^/]*'); do
  case \${profile##*/} in runc | crun | unix-chkpwd | unprivileged_userns) ;; *) [ -d "$profile" ] || rm -f "$profile" ;; esac
done
rm -rf /usr/bin/ctr /usr/bin/containerd-shim /usr/bin/containerd-shim-runc-v1 /usr/lib/udev/hwdb.d/* /vmlinuz.old /initrd.img.old

# Nothing that identifies the build host or a machine remains.
rm -f /etc/hostname /etc/ssh/ssh_host_* /var/lib/dbus/machine-id /var/lib/systemd/random-seed /etc/nvme/hostid /etc/nvme/hostnqn \\
  /etc/apt/sources.list /etc/apt/sources.list.d/0000* /etc/apt/apt.conf.d/99mmdebstrap /etc/motd /var/cache/debconf/*-old
: >/etc/machine-id
`

/** init unpacks var.tar on the data partition. tar maps the owners by name, because a machine's IDs can differ. */
const SEAL = `
mv /var/lib/dpkg ${SHARE}/dpkg
ln -s ${SHARE}/dpkg /var/lib/dpkg
mkdir -p /var/lib/flotilla-os/bind
for directory in home root srv mnt; do
  mv /$directory /var/lib/flotilla-os/bind/
  mkdir /$directory
done
tar -C / -cf ${SHARE}/var.tar var
chmod 600 ${SHARE}/var.tar
find /var /dev /run /tmp -mindepth 1 -delete
`

export interface Release {
  readonly version: string
  readonly config: ImageConfig
  /** The certificate of the CA whose releases the image accepts. */
  readonly authority: string
}

/** Runs a shell script inside the tree. */
export function runInTree(tree: string, script: string, what: string, context: ToolContext): Promise<string> {
  return runAsRoot(['chroot', tree, '/usr/bin/env', 'PATH=/usr/sbin:/usr/bin', 'sh', '-ec', script], context, { what })
}

/** One line for each package: its name, a tab and its version. */
export async function listPackages(tree: string, context: ToolContext): Promise<string> {
  const debian = await runInTree(tree, 'dpkg-query --show', 'dpkg-query', context)
  // The tree has no /proc, which the loader needs to find the libraries that come with the embedded Node.js.
  const versions = `export LD_LIBRARY_PATH=/usr/lib/flotilla/lib
printf 'flotilla\\t'; flotilla --version; printf 'flotilla-node\\t'; /usr/lib/flotilla/node --version`
  const flotilla = await runInTree(tree, versions, 'running Flotilla on Debian 13', context)
  const lines = `${debian}${flotilla}`.trim().split('\n')
  return `${lines.toSorted().join('\n')}\n`
}

export async function configureTree(tree: string, { version, config, authority }: Release, context: ToolContext) {
  await copyOsFiles(tree)
  await putFile(tree, '/usr/lib/os-release', osRelease(version))
  await putFile(tree, `${SHARE}/build-id`, `${randomUUID()}\n`)
  await putFile(tree, KEYRING, authority)
  await putFile(tree, KERNEL_ARGS_FILE, kernelArgsFile(kernelArguments(config)))
  await initHost({ dir: tree, compatible: COMPATIBLE }, async () => undefined)
  await runInTree(tree, SET_UP, 'configuring the system', context)
  await customize(tree, config, context)
  await runInTree(tree, 'systemd-sysusers', 'systemd-sysusers', context)
  const [passwd, group] = await Promise.all(
    ['passwd', 'group'].map((name) => readFile(join(tree, 'etc', name), 'utf8')),
  )
  await putFile(tree, `${SHARE}/accounts.conf`, sysusersOf(passwd ?? '', group ?? ''))
  await runInTree(tree, SEAL, 'packing /var', context)
}

async function copyOsFiles(tree: string): Promise<void> {
  const source = shippedFiles('os')
  for (const entry of await readdir(source, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue
    const path = join(entry.parentPath, entry.name)
    const text = await readFile(path, 'utf8')
    await putFile(tree, `/${relative(source, path)}`, text, text.startsWith('#!') ? 0o755 : 0o644)
  }
}

async function customize(tree: string, { files, units }: ImageConfig, context: ToolContext): Promise<void> {
  for (const { path, content, mode } of files)
    await putFile(tree, path, content, mode).catch((cause: NodeJS.ErrnoException) => {
      if (cause.code === 'ENOSPC') throw cause
      throw new Error(`cannot add ${path} to the image: ${cause.message.replaceAll(tree, '')}`)
    })
  if (files.some(({ path }) => /\/(?:initramfs-tools|modprobe\.d)\//.test(path)))
    await runInTree(tree, 'update-initramfs -u', 'update-initramfs', context)
  for (const { name, content } of units)
    if (content !== undefined) await putFile(tree, `/usr/lib/systemd/system/${name}`, content)
  for (const { name, enable, mask } of units) {
    const verbs = [...(enable === undefined ? [] : [enable ? 'enable' : 'disable']), ...(mask ? ['mask'] : [])]
    for (const verb of verbs) {
      const what = `systemctl ${verb} ${name}`
      const output = await runInTree(tree, `systemctl --root=/ ${verb} '${name}' 2>&1`, what, context)
      if (output.includes('no installation config'))
        throw new Error(`cannot ${verb} ${name}: add an [Install] section with WantedBy=multi-user.target to it`)
    }
  }
}

export function kernelArguments({ kernelArguments: added, metadataService: service }: ImageConfig): string[] {
  return [...KERNEL_ARGUMENTS, ...(service ? [`flotilla.metadata=${service.type},${service.url}`] : []), ...added]
}

function osRelease(version: string): string {
  return `PRETTY_NAME="Flotilla OS ${version}"
NAME="Flotilla OS"
ID=flotilla
ID_LIKE=debian
VERSION_ID=${version}
IMAGE_ID=flotilla-os
IMAGE_VERSION=${version}
`
}

/** The image's accounts in the format of sysusers.d(5), which adds those that a machine lacks. */
export function sysusersOf(passwd: string, group: string): string {
  const rowsOf = (text: string) => text.split('\n').flatMap((line) => (line === '' ? [] : [line.split(':')]))
  const groups = rowsOf(group)
  const groupName = new Map(groups.map(([name, , gid]) => [gid, name]))
  const quoted = (text = '') => (text === '' ? '-' : `"${text.replaceAll(/["\\]/g, '\\$&').replaceAll('%', '%%')}"`)
  const lines = [
    ...groups.map(([name, , gid]) => `g ${name} ${gid}`),
    ...rowsOf(passwd).map(
      ([name, , uid, gid, comment, home, shell]) =>
        `u ${name} ${uid}:${groupName.get(gid) ?? gid} ${[comment, home, shell].map(quoted).join(' ')}`,
    ),
    ...groups.flatMap(([name, , , members = '']) =>
      members.split(',').flatMap((user) => (user ? [`m ${user} ${name}`] : [])),
    ),
  ]
  return `${lines.join('\n')}\n`
}
