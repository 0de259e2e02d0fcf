import { spawnSync } from 'node:child_process'
import { accessSync, constants, existsSync, readdirSync } from 'node:fs'
import { delimiter, join, resolve } from 'node:path'
import { type Callback, suite, type Test } from 'uvu'

const ROOT = resolve(import.meta.dirname, '../..')
const CACHED_KUBECTL_1_20 = join(ROOT, 'node_modules/.cache/kubectl-1.20/usr/bin/kubectl')

/** The programs that `.ci/install` fetches because Debian 12 lacks them. */
const INSTALLED_PROGRAMS = join(ROOT, 'node_modules/.cache/programs/bin')

/** The builds of Node.js that `.ci/install` fetches. The official ones need other libraries than conda-forge's. */
export type NodeBuild = '20' | '20-official' | '22' | '24' | '26' | '26-official'

export function nodePath(build: NodeBuild): string {
  return join(ROOT, `node_modules/.cache/node-${build}/bin/node`)
}

/** The Node.js that a release embeds. */
export const NODE_24 = nodePath('24')

/** Requirements that may be unmet in CI. Any other unmet requirement fails the tests that need it. */
export const ALLOWED_TO_LACK_IN_CI: readonly string[] = ['kubectl 1.34', 'git history']

/** The commit of each release. */
export const RELEASE_COMMITS = {
  '0.1.0': '3c6c0764',
  '0.2.0': '2c7118d4',
  '0.3.0': '7cc1fd71',
  '0.4.0': 'b35476de',
  '0.5.0': 'ec36ab02',
} as const

const PROBE_TIMEOUT_MS = 10_000

function executable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK)
    return true
  } catch {
    return false // missing or not executable
  }
}

/** Absolute path of a command, searched in $PATH and in the system directories that an unprivileged $PATH omits. */
export function commandPath(name: string): string | undefined {
  const directories = [...(process.env.PATH ?? '').split(delimiter), '/usr/sbin', '/sbin', '/usr/local/sbin']
  return directories.map((directory) => join(directory, name)).find(executable)
}

/** Makes the programs that `.ci/install` keeps in the checkout available to this process and its children. */
export function addInstalledProgramsToPath(): void {
  if (existsSync(INSTALLED_PROGRAMS)) process.env.PATH = `${INSTALLED_PROGRAMS}${delimiter}${process.env.PATH}`
}

/** The Node.js that a release embeds, or the current one on a host that lacks it. */
export function embeddedNode(): string {
  return existsSync(NODE_24) ? NODE_24 : process.execPath
}

function succeeds(command: string, ...args: string[]): boolean {
  return spawnSync(command, args, { stdio: 'ignore', timeout: PROBE_TIMEOUT_MS, killSignal: 'SIGKILL' }).status === 0
}

const kubectlMinors = new Map<string, number>()

function kubectlMinor(path: string): number {
  const minor = kubectlMinors.get(path) ?? readKubectlMinor(path)
  kubectlMinors.set(path, minor)
  return minor
}

function readKubectlMinor(path: string): number {
  const { stdout } = spawnSync(path, ['version', '--client', '-o', 'json'], {
    encoding: 'utf8',
    timeout: PROBE_TIMEOUT_MS,
    killSignal: 'SIGKILL',
  })
  return Number(/"minor":\s*"(\d+)/.exec(stdout ?? '')?.[1] ?? 0)
}

/** Debian's old kubectl (1.20): the one on $PATH, or the one that `.ci/install` unpacks beside a foreign kubectl. */
export function oldKubectl(): string | undefined {
  if (existsSync(CACHED_KUBECTL_1_20)) return CACHED_KUBECTL_1_20
  const found = commandPath('kubectl')
  return found !== undefined && kubectlMinor(found) === 20 ? found : undefined
}

/** A kubectl of 1.34 or newer on $PATH. */
export function newKubectl(): string | undefined {
  const found = commandPath('kubectl')
  return found !== undefined && kubectlMinor(found) >= 34 ? found : undefined
}

const COMPOSE_COMMANDS = [['docker', 'compose'], ['docker-compose']]

function isSupportedCompose([program = '', ...args]: readonly string[]): boolean {
  const { stdout } = spawnSync(program, [...args, 'version'], {
    encoding: 'utf8',
    timeout: PROBE_TIMEOUT_MS,
    killSignal: 'SIGKILL',
  })
  // Version 1 prints "docker-compose version".
  return (stdout ?? '').startsWith('Docker Compose version')
}

/** The command that runs Compose 2 or newer. */
export function composeCommand(): readonly string[] | undefined {
  return COMPOSE_COMMANDS.find(isSupportedCompose)
}

const DOCKER_PLUGIN_DIRECTORIES = ['/usr/local/lib', '/usr/local/libexec', '/usr/lib', '/usr/libexec']

/** The executable of Compose 2 or newer, which a test can copy to another host. */
export function composeProgramPath(): string {
  const plugins = DOCKER_PLUGIN_DIRECTORIES.map((directory) => `${directory}/docker/cli-plugins/docker-compose`)
  const path = [commandPath('docker-compose'), ...plugins].find((file) => file && isSupportedCompose([file]))
  if (!path) throw new Error('docker-compose is neither in PATH nor a system-wide Docker plugin')
  return path
}

function systemdInstalled(): boolean {
  return executable('/usr/lib/systemd/systemd') || executable('/lib/systemd/systemd')
}

/** Probes in a temporary network namespace. */
function bridgeFilters(): boolean {
  const chain = 'chain bridge probe forward { type filter hook forward priority 0; }'
  return succeeds('unshare', '--net', 'nft', `add table bridge probe; add ${chain}`)
}

const command = (name: string) => () => commandPath(name) !== undefined
const hasCommands = (names: readonly string[]) => names.every((name) => commandPath(name) !== undefined)

function nodeProbe(build: NodeBuild, installCommand: string): { holds: () => boolean; lacking: string } {
  return {
    holds: () => existsSync(nodePath(build)),
    lacking: `Node.js ${build} is not installed; run "${installCommand}"`,
  }
}

export function faketimeLibrary(): string | undefined {
  return readdirSync('/usr/lib')
    .map((architecture) => join('/usr/lib', architecture, 'faketime/libfaketimeMT.so.1'))
    .find((path) => existsSync(path))
}

/** The test image is built from the host's busybox. */
const DOCKER = ['dockerd', 'busybox']
const RAUC = ['rauc', 'grub-editenv', 'grub-script-check', 'mksquashfs']
const GRUB_IN_QEMU = ['qemu-system-x86_64', 'grub-mkimage', 'sfdisk', 'mke2fs', 'mformat', 'mksquashfs']

/** The probe and the failure message of each requirement. */
const PROBES = {
  root: { holds: () => process.getuid?.() === 0, lacking: 'needs root' },
  systemd: { holds: systemdInstalled, lacking: 'systemd is not installed' },
  dbus: { holds: command('dbus-daemon'), lacking: 'dbus-daemon is not installed' },
  iproute2: { holds: command('ip'), lacking: 'ip (iproute2) is not installed' },
  iptables: { holds: command('iptables'), lacking: 'iptables is not installed' },
  conntrack: { holds: command('conntrack'), lacking: 'conntrack is not installed' },
  kmod: { holds: command('depmod'), lacking: 'kmod is not installed' },
  wireguard: {
    holds: () => hasCommands(['wg', 'wireguard-go', 'tcpdump']),
    lacking: 'needs wireguard-tools, wireguard-go and tcpdump',
  },
  nftables: { holds: bridgeFilters, lacking: 'nft (nftables) is not installed, or the kernel filters no bridges' },
  'loop devices': { holds: () => succeeds('losetup', '--find'), lacking: 'the kernel grants no loop devices' },
  rauc: { holds: () => hasCommands(RAUC), lacking: `needs ${RAUC.join(', ')}` },
  'grub in qemu': {
    holds: () => hasCommands(GRUB_IN_QEMU) && existsSync('/usr/lib/grub/i386-pc'),
    lacking: `needs grub-pc-bin, ${GRUB_IN_QEMU.join(', ')}`,
  },
  mmdebstrap: { holds: command('mmdebstrap'), lacking: 'mmdebstrap is not installed' },
  dpkg: { holds: command('dpkg-deb'), lacking: 'dpkg is not installed' },
  'node 20': nodeProbe('20', 'bash .ci/install'),
  'node 20-official': nodeProbe('20-official', 'bash .ci/install --release'),
  'node 22': nodeProbe('22', 'bash .ci/install --release'),
  'node 24': nodeProbe('24', 'bash .ci/install'),
  'node 26': nodeProbe('26', 'bash .ci/install --release'),
  'node 26-official': nodeProbe('26-official', 'bash .ci/install --release'),
  locales: { holds: () => existsSync('/usr/share/i18n/locales'), lacking: 'the package locales is not installed' },
  chromium: { holds: command('chromium'), lacking: 'chromium is not installed' },
  docker: {
    holds: () => hasCommands(DOCKER),
    lacking: `needs ${DOCKER.join(', ')}`,
  },
  compose: { holds: () => composeCommand() !== undefined, lacking: 'Docker Compose 2 or newer is not installed' },
  prometheus: { holds: command('prometheus'), lacking: 'prometheus is not installed' },
  alertmanager: { holds: command('prometheus-alertmanager'), lacking: 'prometheus-alertmanager is not installed' },
  ntfy: { holds: command('ntfy'), lacking: 'ntfy is not installed' },
  'kube-apiserver': {
    holds: () => hasCommands(['kube-apiserver', 'kube-controller-manager']),
    lacking: 'needs kube-apiserver and kube-controller-manager',
  },
  kubernetes: {
    holds: () => hasCommands(['kubelet', 'containerd', 'ctr']) && existsSync('/usr/lib/cni/bridge'),
    lacking: 'needs the kubelet with the other Kubernetes programs beside it, containerd and the CNI plugins',
  },
  etcd: { holds: command('etcd'), lacking: 'etcd is not installed' },
  rsync: { holds: command('rsync'), lacking: 'rsync is not installed' },
  attr: { holds: command('setfattr'), lacking: 'setfattr (package attr) is not installed' },
  helm: { holds: command('helm'), lacking: 'helm is not installed' },
  traefik: { holds: command('traefik'), lacking: 'traefik is not installed' },
  haproxy: { holds: command('haproxy'), lacking: 'haproxy is not installed' },
  keepalived: { holds: command('keepalived'), lacking: 'keepalived is not installed' },
  libfaketime: { holds: () => faketimeLibrary() !== undefined, lacking: 'libfaketime is not installed' },
  knot: { holds: command('knotd'), lacking: 'knot is not installed' },
  pebble: { holds: command('pebble-challtestsrv'), lacking: 'pebble is not installed' },
  python: { holds: command('python3'), lacking: 'python3 is not installed' },
  restic: { holds: command('restic'), lacking: 'restic is not installed' },
  rclone: { holds: command('rclone'), lacking: 'rclone is not installed' },
  sqlite: { holds: command('sqlite3'), lacking: 'sqlite3 is not installed' },
  xfs: { holds: command('mkfs.xfs'), lacking: 'xfsprogs is not installed' },
  btrfs: { holds: command('mkfs.btrfs'), lacking: 'btrfs-progs is not installed' },
  flux: { holds: command('flux'), lacking: 'flux is not installed' },
  seaweedfs: { holds: command('weed'), lacking: 'weed (SeaweedFS) is not installed' },
  sshd: { holds: command('sshd'), lacking: 'openssh-server is not installed' },
  postgresql: { holds: () => existsSync('/usr/lib/postgresql'), lacking: 'postgresql is not installed' },
  'git history': {
    holds: () =>
      Object.values(RELEASE_COMMITS).every((commit) => succeeds('git', '-C', ROOT, 'cat-file', '-e', commit)),
    lacking: 'this clone lacks the commits of earlier releases; run "git fetch --unshallow"',
  },
  namespaces: {
    holds: () => succeeds('unshare', '--mount', '--net', '--pid', '--uts', '--ipc', '--fork', 'true'),
    lacking: 'the kernel grants no mount, network and PID namespaces',
  },
  kubectl: { holds: () => (newKubectl() ?? oldKubectl()) !== undefined, lacking: 'no kubectl 1.20 or >= 1.34 found' },
  'kubectl 1.20': { holds: () => oldKubectl() !== undefined, lacking: 'no kubectl 1.20 found' },
  'kubectl 1.34': { holds: () => newKubectl() !== undefined, lacking: 'no kubectl >= 1.34 on the PATH' },
} as const satisfies Record<string, { holds: () => boolean; lacking: string }>

type Probe = keyof typeof PROBES

/** The `lab` requirement: everything needed for an isolated machine with its own systemd. */
const LAB: readonly Probe[] = ['root', 'systemd', 'dbus', 'iproute2', 'iptables', 'namespaces']

export type Requirement = Probe | 'lab'

const results = new Map<Probe, string | undefined>()

function runProbe(probe: Probe): string | undefined {
  if (!results.has(probe)) results.set(probe, PROBES[probe].holds() ? undefined : PROBES[probe].lacking)
  return results.get(probe)
}

/** Returns the reason why a requirement is unmet, or undefined if it is met. Probed once per process. */
export function requirement(name: Requirement): string | undefined {
  if (name !== 'lab') return runProbe(name)
  for (const probe of LAB) {
    const reason = runProbe(probe)
    if (reason !== undefined) return reason
  }
  return undefined
}

/** Probes every requirement that any test can declare, and returns the reasons of the unmet ones. */
export function unmetRequirements(): string[] {
  const probes = Object.keys(PROBES) as Probe[]
  return probes.flatMap((probe) => requirement(probe) ?? [])
}

function maySkip(name: Requirement): boolean {
  return process.env.CI !== 'true' || ALLOWED_TO_LACK_IN_CI.includes(name)
}

/** A suite whose tests never run: they are counted as skipped and the reason is printed once, for the runner to collect. */
function skippedSuite<T>(real: Test<T>, name: string, reason: string): Test<T> {
  const skip = (title: string, test: Callback<T>) => real.skip(title, test)
  const hook = Object.assign(() => undefined, { each: () => undefined })
  const run = () => {
    console.log(`skip: ${name}: ${reason}`)
    real.run()
  }
  return Object.assign(skip, { only: skip, skip: real.skip, before: hook, after: hook, run })
}

/** In CI, an unmet requirement fails every test of the suite with the reason. */
function failingSuite<T>(real: Test<T>, reason: string): Test<T> {
  const fail = (title: string) =>
    real(title, () => {
      throw new Error(`with CI=true nothing may be skipped, but: ${reason}`)
    })
  const hook = Object.assign(() => undefined, { each: () => undefined })
  return Object.assign(fail, { only: fail, skip: real.skip, before: hook, after: hook, run: real.run })
}

/**
 * A uvu suite with requirements. If one is unmet, its tests are skipped with a printed reason, or fail with CI=true.
 * Setup that depends on the requirements belongs in `before` hooks, which are then skipped too.
 */
export function suiteOf<T = Record<string, never>>(
  name: string,
  { needs, context }: { readonly needs: readonly Requirement[]; readonly context?: T },
): Test<T> {
  const real = suite<T>(name, context)
  const missing = needs.find((need) => requirement(need) !== undefined)
  if (missing === undefined) return real
  const reason = `${missing}: ${requirement(missing)}`
  return maySkip(missing) ? skippedSuite(real, name, reason) : failingSuite(real, reason)
}
