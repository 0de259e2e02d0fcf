/**
 * A machine's persistent directories (etc, var and root) and their initial content. The host's /etc contains users,
 * secrets and daemon configuration, so only the parts that the shared /usr needs are copied.
 */

import { existsSync } from 'node:fs'
import { chmod, mkdir, readdir, readFile, readlink, rm, symlink } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { runOrThrow } from '../../lib/os/command.ts'
import { type MachineFile, type MachineUnit, putFiles, putUnits, writeFileAtomic } from './machine-files.ts'

interface Identity {
  readonly name: string
  readonly machineId: string
  readonly address: string
  /** The host's address on the lab network. */
  readonly hostAddress: string
}

/**
 * The parts of /etc that /usr depends on: library paths, name tables and policy. No secrets. /etc/alternatives is
 * bind-mounted.
 */
const COPIED_FROM_HOST = [
  'bash.bashrc',
  'ca-certificates',
  'ca-certificates.conf',
  'crypto-policies',
  'dbus-1',
  'debian_version',
  'ethertypes',
  'gai.conf',
  'host.conf',
  'inputrc',
  'iproute2',
  'ld.so.cache',
  'ld.so.conf',
  'ld.so.conf.d',
  'localtime',
  'login.defs',
  'mke2fs.conf',
  'os-release',
  'pam.d',
  'pki/tls/openssl.cnf',
  'protocols',
  'rpc',
  'security/access.conf',
  'security/limits.conf',
  'security/namespace.conf',
  'security/pam_env.conf',
  'services',
  'shells',
  'ssl/openssl.cnf',
]

/**
 * CA bundle locations of the common distributions. TLS clients need only the bundle; copying the hundreds of links next
 * to it would dominate the time to create a machine.
 */
const CERTIFICATES = [
  'ssl/certs/ca-certificates.crt',
  'ssl/ca-bundle.pem',
  'ssl/cert.pem',
  'pki/tls/certs/ca-bundle.crt',
  'pki/ca-trust/extracted/pem/tls-ca-bundle.pem',
]

const NSSWITCH = `passwd: files systemd
group: files systemd
shadow: files
gshadow: files
hosts: files dns
networks: files
protocols: files
services: files
ethers: files
rpc: files
`

const PROFILE = `export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin
PS1='\\u@\\h:\\w\\$ '
`

/** A small persistent journal. Kernel messages belong to the host and are excluded. */
const JOURNALD = `[Journal]
Storage=persistent
SystemMaxUse=32M
RateLimitIntervalSec=0
ReadKMsg=no
Audit=no
`

/**
 * Builds or refreshes `<dir>/etc` before the first boot of each run. Updates the files derived from the host
 * (libraries, certificates, accounts, masks, addresses) and keeps those that the machine created.
 */
async function buildEtc(dir: string, identity: Identity): Promise<void> {
  await mkdir(join(dir, 'etc'), { recursive: true })
  await copyFromHost(dir)
  await copyCertificates(join(dir, 'etc'))
  const texts = { ...fixedFiles(), ...identityFiles(identity), ...(await accountFiles()) }
  await Promise.all(
    Object.entries(texts).map(([file, text]) => writeFileAtomic(join(dir, 'etc', file), text, modeOf(file))),
  )
  for (const [directory, names] of await masks()) await mask(join(dir, 'etc/systemd', directory), names)
  await unmask(join(dir, 'etc/systemd/system'), STARTED_ON_DEMAND)
}

async function copyFromHost(dir: string): Promise<void> {
  const present = COPIED_FROM_HOST.map((name) => `etc/${name}`).filter((path) => existsSync(join('/', path)))
  await runOrThrow('cp', ['-a', '--parents', '--remove-destination', '--', ...present, `${dir}/`], { cwd: '/' })
}

/** Copies the content, because some are links to paths that a machine lacks. OpenSSL reads ssl/cert.pem. */
async function copyCertificates(etc: string): Promise<void> {
  const present = CERTIFICATES.filter((name) => existsSync(join('/etc', name)))
  for (const name of present) await writeFileAtomic(join(etc, name), await readFile(join('/etc', name)), 0o644)
  const [first] = present
  if (first && !existsSync(join(etc, 'ssl/cert.pem'))) await replaceLink(`/etc/${first}`, join(etc, 'ssl/cert.pem'))
}

function fixedFiles(): Record<string, string> {
  // The .updated stamps are newer than /usr, which keeps systemd from rebuilding catalogs that are already current.
  return {
    fstab: '',
    'resolv.conf': '# a lab machine sees its lab only\n',
    'nsswitch.conf': NSSWITCH,
    profile: PROFILE,
    'systemd/journald.conf.d/10-flotilla.conf': JOURNALD,
    '.updated': '',
    '../var/.updated': '',
  }
}

/** The host name under which machines reach `up`. */
export const HOST_NAME = 'up.flotilla.internal'

function identityFiles({ name, machineId, address, hostAddress }: Identity): Record<string, string> {
  return {
    hostname: `${name}\n`,
    'machine-id': `${machineId}\n`,
    hosts: `127.0.0.1 localhost\n::1 localhost\n${address} ${name}\n${hostAddress} ${HOST_NAME}\n`,
    // As on CoreOS, whose units read it with EnvironmentFile=.
    environment: `COREOS_PRIVATE_IPV4=${address}\nCOREOS_PUBLIC_IPV4=${address}\n`,
  }
}

async function accountFiles(): Promise<Record<string, string>> {
  const [passwd, group] = await Promise.all([readFile('/etc/passwd', 'utf8'), readFile('/etc/group', 'utf8')])
  return { ...systemAccounts(passwd, group) }
}

function modeOf(file: string): number {
  return file === 'shadow' || file === 'gshadow' ? 0o600 : 0o644
}

/** Masks units with links to /dev/null, leaving existing files alone. */
async function mask(directory: string, names: readonly string[]): Promise<void> {
  await mkdir(directory, { recursive: true })
  const missing = names.filter((name) => !existsSync(join(directory, name)))
  await Promise.all(missing.map((name) => replaceLink('/dev/null', join(directory, name))))
}

/** Needed for disks created by earlier versions, which masked these units. */
async function unmask(directory: string, names: readonly string[]): Promise<void> {
  for (const name of names) {
    const target = await readlink(join(directory, name)).catch(() => undefined)
    if (target === '/dev/null') await rm(join(directory, name))
  }
}

async function replaceLink(target: string, path: string): Promise<void> {
  await mkdir(dirname(path), { recursive: true })
  await rm(path, { force: true })
  await symlink(target, path)
}

const UNITS = '/usr/lib/systemd/system'
const GENERATORS = '/usr/lib/systemd/system-generators'

/**
 * The units that a machine needs. It shares the kernel and hardware with others, and distributions differ in what their
 * targets pull in, so every other wanted unit is masked.
 */
const NEEDED = [
  /^dbus(-broker|-daemon)?\.(service|socket)$/,
  /^systemd-journald(-dev-log)?\.(service|socket)$/,
  /^systemd-(journal-flush|sysusers|tmpfiles-setup|user-sessions)\.service$/,
  /^systemd-(initctl|coredump|creds)\.socket$/,
  /^systemd-logind\.service$/,
  /^systemd-tmpfiles-clean\.timer$/,
  /\.(target|slice)$/,
]

/**
 * Always masked: these are activated indirectly (by other units, D-Bus or manually), or are wanted only on some
 * distributions.
 */
const ALWAYS_MASKED = [
  'getty.target',
  'console-getty.service',
  'systemd-networkd.service',
  'systemd-networkd.socket',
  'systemd-resolved.service',
  'systemd-timesyncd.service',
  'systemd-udevd.service',
  'systemd-udevd-control.socket',
  'systemd-udevd-kernel.socket',
  'systemd-udev-trigger.service',
  'systemd-remount-fs.service',
  'systemd-sysctl.service',
  'systemd-binfmt.service',
  'systemd-modules-load.service',
  'systemd-random-seed.service',
  'systemd-firstboot.service',
  'systemd-homed.service',
  'systemd-userdbd.socket',
  'systemd-oomd.service',
  'systemd-oomd.socket',
  'proc-sys-fs-binfmt_misc.automount',
  'dev-hugepages.mount',
  'dev-mqueue.mount',
  'sys-kernel-debug.mount',
  'sys-kernel-tracing.mount',
  'sys-kernel-config.mount',
  'sys-fs-fuse-connections.mount',
]

/** Started on demand through D-Bus, for example for a reboot, to keep the boot fast. */
const STARTED_ON_DEMAND = ['systemd-logind.service']

/** The generators that are relevant to a machine without disks. */
const NEEDED_GENERATORS = new Set(['systemd-fstab-generator', 'systemd-system-update-generator'])

export function unitsToMask(wanted: readonly string[]): string[] {
  const surplus = wanted.filter((unit) => !NEEDED.some((pattern) => pattern.test(unit)))
  return [...new Set([...ALWAYS_MASKED, ...surplus])].toSorted()
}

export function generatorsToMask(present: readonly string[]): string[] {
  return present.filter((generator) => !NEEDED_GENERATORS.has(generator)).toSorted()
}

/** Maps directories below /etc/systemd to the names to mask in them. */
export async function masks(): Promise<ReadonlyMap<string, readonly string[]>> {
  const [wanted, generators] = await Promise.all([wantedUnits(), list(GENERATORS)])
  return new Map([
    ['system', unitsToMask(wanted)],
    ['system/multi-user.target.wants', STARTED_ON_DEMAND],
    ['system-generators', generatorsToMask(generators)],
  ])
}

async function wantedUnits(): Promise<string[]> {
  const directories = (await list(UNITS)).filter((name) => /\.target\.(wants|requires)$/.test(name))
  return (await Promise.all(directories.map((directory) => list(join(UNITS, directory))))).flat()
}

/** Returns an empty list if the directory is missing. */
async function list(directory: string): Promise<string[]> {
  return readdir(directory).catch(() => [])
}

/** A machine's accounts: the host's system accounts, which own files in /usr, without regular users or passwords. */
interface Accounts {
  readonly passwd: string
  readonly group: string
  readonly shadow: string
  readonly gshadow: string
}

const FIRST_HUMAN_ID = 1000
const NOBODY_ID = 65534

/**
 * Takes the contents of /etc/passwd and /etc/group. All accounts are locked; root enters through nsenter, not login.
 */
export function systemAccounts(passwd: string, group: string): Accounts {
  const users = records(passwd).filter(([, , uid]) => isSystem(uid))
  const names = new Set(users.map(([name]) => name))
  const groups = records(group).filter(([, , gid]) => isSystem(gid))
  const members = (list = ''): string =>
    list
      .split(',')
      .filter((name) => names.has(name))
      .join(',')
  return {
    passwd: text(users.map(([name = '', , ...rest]) => [name, 'x', ...rest])),
    group: text(groups.map(([name = '', , gid = '', list]) => [name, 'x', gid, members(list)])),
    shadow: text(users.map(([name = '']) => [name, '*', '19000', '0', '99999', '7', '', '', ''])),
    gshadow: text(groups.map(([name = '', , , list]) => [name, '*', '', members(list)])),
  }
}

function records(file: string): string[][] {
  return file
    .split('\n')
    .filter((line) => /^[^#+-][^:]*:/.test(line))
    .map((line) => line.split(':'))
}

function isSystem(id: string | undefined): boolean {
  return id !== undefined && /^\d+$/.test(id) && (Number(id) < FIRST_HUMAN_ID || Number(id) === NOBODY_ID)
}

function text(rows: readonly (readonly string[])[]): string {
  return rows.map((row) => `${row.join(':')}\n`).join('')
}

const VAR_DIRECTORIES = ['lib/dbus', 'log/journal', 'cache', 'tmp', 'spool']

export interface DiskContent {
  readonly files?: readonly MachineFile[]
  readonly units?: readonly MachineUnit[]
}

/** Creates or refreshes the disk. The caller's files and units override the lab's. */
export async function buildDisk(dir: string, identity: Identity, content: DiskContent): Promise<void> {
  await mkdir(join(dir, 'root'), { recursive: true, mode: 0o700 })
  for (const directory of VAR_DIRECTORIES) await mkdir(join(dir, 'var', directory), { recursive: true })
  await chmod(join(dir, 'var/tmp'), 0o1777)
  await replaceLink('/run', join(dir, 'var/run'))
  await replaceLink('/run/lock', join(dir, 'var/lock'))
  await replaceLink('/etc/machine-id', join(dir, 'var/lib/dbus/machine-id'))
  await buildEtc(dir, identity)
  await putFiles(dir, content.files ?? [])
  await putUnits(dir, content.units ?? [])
}

/**
 * Builds the overlay for a system image: only the machine's identity and the masks that protect the kernel and
 * hardware.
 */
export async function buildLayer(dir: string, identity: Identity, content: DiskContent): Promise<void> {
  await mkdir(join(dir, 'root'), { recursive: true })
  await Promise.all([chmod(dir, 0o755), chmod(join(dir, 'root'), 0o700)])
  const { environment: _, ...files } = identityFiles(identity)
  await Promise.all(Object.entries(files).map(([file, text]) => writeFileAtomic(join(dir, 'etc', file), text, 0o644)))
  await mask(join(dir, 'etc/systemd/system'), ALWAYS_MASKED)
  await mask(join(dir, 'etc/systemd/system/multi-user.target.wants'), STARTED_ON_DEMAND)
  await putFiles(dir, content.files ?? [])
  await putUnits(dir, content.units ?? [])
}
