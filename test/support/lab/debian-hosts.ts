/** Freshly installed Debian hosts, each with its own systemd, disk and address. They share only the network. */
import { mkdirSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { type Lab, type Machine, openLab } from '../../../bin/lab/index.ts'
import { copyPackage, PACKAGE_ENV } from '../builds/packages.ts'
import type { Shell, ShellResult } from '../clients/manual.ts'
import { runProcess } from '../processes/process.ts'
import { tempDir } from '../temp-dir.ts'
import { TIMEOUT_FACTOR } from '../timeouts.ts'
import { cloneImage, type DiskImage, type FileSystemType, HostDisk, shrinkImage } from './host-disk.ts'

const ROOT = resolve(import.meta.dirname, '../../..')
const BOOT_TIMEOUT_MS = 30_000 * TIMEOUT_FACTOR
const COMMAND_TIMEOUT_MS = 60_000 * TIMEOUT_FACTOR
const TREE_TIMEOUT_MS = 120_000 * TIMEOUT_FACTOR
/** The path of the package directory on each host. */
const PACKAGES = '/opt/packages'
const REPOSITORY = '/opt/repository'
const ADD_REPOSITORY = `echo 'deb [trusted=yes] file:${REPOSITORY} ./' >>/etc/apt/sources.list; apt-get -q update`
const silent = () => undefined
const log = { debug: silent, info: silent, warn: silent }

export interface DiskOptions {
  readonly fileSystem: FileSystemType
  /** Hosts start with the packages of `repository` installed, from a cached image. */
  readonly preinstall?: boolean
  /** Only for ext4. Default: 32 GiB. */
  readonly bytes?: number | undefined
}

export interface DebianHostsOptions {
  /** The Debian packages that hosts can install in addition to etcd-server. */
  readonly repository?: readonly string[]
  /** Gives each host a root disk that can lose writes. The default is an overlay, which is faster and ignores syncs. */
  readonly disks?: DiskOptions | undefined
}

export interface DebianHosts extends AsyncDisposable {
  readonly lab: Lab
  /** The lab's, which determines the names of its namespaces. */
  readonly dataDir: string
  /** Creates a host with the current packages in /root, where its shells start. */
  create(name: string): Promise<Machine>
  /** Holds the disk and the identity of a host. */
  directoryOf(name: string): string
  /** Adds a host whose directory is already filled, at the lowest free address. Does not wait for its boot. */
  boot(name: string): Promise<Machine>
  /** Also removes the host's disk. */
  destroy(name: string): Promise<void>
  /** Returns the TCP ports of a host that are reachable from an unrelated host on its network. */
  openPorts(name: string): Promise<number[]>
  machine(name: string): Machine
  /** Requires the option `disks`. */
  disk(name: string): HostDisk
  /** Returns a script's trimmed stdout and stderr. Rejects if the script fails. */
  on(name: string, script: string): Promise<string>
  shell(name: string): Shell
  /** The hosts see this directory as /opt/packages. */
  readonly packages: string
  /** Gives present and future hosts the package of this build, from the cache. */
  providePackage(): Promise<void>
  /** Runs a command in this clone, and provides the packages that it builds to the hosts. */
  readonly clone: Shell
  /** Rebuilds the package with another version. */
  repack(version: string): Promise<void>
}

/** Runs a script that fills a cache entry if needed, and returns its path. */
async function cached(script: string, ...args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await runProcess([join(ROOT, 'test/support/lab', script), ...args], {
    timeoutMs: TREE_TIMEOUT_MS,
  })
  if (code !== 0) throw new Error(`no Debian for the hosts: ${stderr}`)
  return stdout.trim()
}

const FILES = [
  // Confirm apt's prompts, as an administrator would.
  { path: '/etc/apt/apt.conf.d/yes', content: 'APT::Get::Assume-Yes "true";\n' },
  // Six lab hosts on one busy machine may be unresponsive for longer than real ones without being lost.
  { path: '/etc/flotilla/agent.env', content: 'FLOTILLA_LEASE_DURATION="2m"\n' },
]

/** Downloads and builds the cached files from which hosts are created. Nothing else here needs the Internet. */
export async function prepareDebian({ repository = [], disks }: DebianHostsOptions) {
  const system = await cached('debian-tree.sh')
  const source = repository.length > 0 && (await cached('debian-repository.sh', system, ...repository))
  const preinstalled = source && disks?.preinstall ? [source, ...repository] : []
  const baseImage = disks && (await cached('debian-disk.sh', system, disks.fileSystem, ...preinstalled))
  return { system, source, baseImage }
}

export async function openDebianHosts(options: DebianHostsOptions = {}): Promise<DebianHosts> {
  const { disks } = options
  const { system, source, baseImage } = await prepareDebian(options)
  const hostDisks = new Map<string, HostDisk>()
  const packages = tempDir()
  const dataDir = tempDir()
  const lab = await openLab({ dataDir, log })
  const binds = [{ source: packages, target: PACKAGES }, ...(source ? [{ source, target: REPOSITORY }] : [])]
  const copyPackages = (machine: Machine) => machine.exec(['sh', '-c', `cp --update ${PACKAGES}/*.deb /root/`])
  const directoryOf = (name: string): string => join(dataDir, 'machines', name)
  const boot = async (name: string): Promise<Machine> => {
    const image = disks && rootImageIn(directoryOf(name), disks.fileSystem)
    const machine = await lab.create(name, { system, diskImage: image?.path, binds, files: FILES })
    if (image) hostDisks.set(name, new HostDisk(machine, image))
    return machine
  }
  const create = async (name: string): Promise<Machine> => {
    if (hostDisks.has(name)) throw new Error(`host ${name} already exists`)
    if (disks && baseImage) await createRootImage(baseImage, disks, directoryOf(name))
    const machine = await boot(name)
    await machine.waitRunning(BOOT_TIMEOUT_MS)
    await copyPackages(machine)
    if (source) await machine.exec(['sh', '-c', ADD_REPOSITORY], { timeoutMs: COMMAND_TIMEOUT_MS })
    return machine
  }
  const copyToAll = () => Promise.all(lab.machines().map(copyPackages))
  let neighbor: Promise<Machine> | undefined
  const shell = (name: string): Shell => shellOn(() => machineOf(lab, name))
  return {
    lab,
    dataDir,
    create,
    directoryOf,
    boot,
    shell,
    machine: (name) => machineOf(lab, name),
    disk: (name) => {
      const disk = hostDisks.get(name)
      if (!disk) throw new Error(`host ${name} has no disk of its own`)
      return disk
    },
    destroy: async (name) => {
      await hostDisks.get(name)?.thaw()
      hostDisks.delete(name)
      await machineOf(lab, name).destroy()
    },
    openPorts: async (name) => {
      neighbor ??= create('neighbour')
      return portsSeenBy(await neighbor, machineOf(lab, name).address)
    },
    on: async (name, script) => {
      const { code, output } = await shell(name)(script)
      if (code !== 0) throw new Error(`${name}$ ${script}\n${output}(exit code ${code})`)
      return output.trim()
    },
    packages,
    providePackage: async () => {
      await copyPackage(packages)
      await copyToAll()
    },
    clone: async (command) => {
      const result = await runInClone(command, packages)
      await copyToAll()
      return result
    },
    repack: async (version) => {
      await repack(packages, version)
      await copyToAll()
    },
    [Symbol.asyncDispose]: async () => {
      await Promise.all([...hostDisks.values()].map((disk) => disk.thaw()))
      await lab.close({ removeData: true })
    },
  }
}

function rootImageIn(directory: string, type: FileSystemType): DiskImage {
  return { path: join(directory, 'root.img'), type, mountPoint: '/' }
}

/** `directory` is the host's own, which the lab removes with it. */
async function createRootImage(base: string, { fileSystem, bytes }: DiskOptions, directory: string): Promise<void> {
  mkdirSync(directory, { recursive: true })
  const image = rootImageIn(directory, fileSystem)
  await cloneImage(base, image)
  if (bytes !== undefined) await shrinkImage(image, bytes)
}

/** Tries every TCP port; a closed one refuses the connection immediately. */
const SCAN = `use Socket;
for my $port (1 .. 65535) {
  socket my $socket, PF_INET, SOCK_STREAM, 0 or die $!;
  print "$port\\n" if connect $socket, sockaddr_in($port, inet_aton($ARGV[0]));
}`

async function portsSeenBy(neighbor: Machine, address: string): Promise<number[]> {
  const { code, stdout, stderr } = await neighbor.exec(['perl', '-e', SCAN, address], {
    timeoutMs: COMMAND_TIMEOUT_MS,
  })
  if (code !== 0) throw new Error(`the neighbour cannot look for ports: ${stderr}`)
  return stdout.split('\n').filter(Boolean).map(Number)
}

function machineOf(lab: Lab, name: string): Machine {
  const machine = lab.machines().find((one) => one.name === name)
  if (!machine) throw new Error(`there is no host ${name}`)
  return machine
}

function shellOn(machine: () => Machine): Shell {
  return async (command) => {
    const script = `exec 2>&1; cd /root; export KUBECONFIG=/var/lib/flotilla/kubeconfig\n${command}`
    const { code, stdout } = await machine().exec(['bash', '-c', script], { timeoutMs: COMMAND_TIMEOUT_MS })
    return { code, output: stdout }
  }
}

/** Packages are written to a test directory. */
async function runInClone(command: string, packages: string): Promise<ShellResult> {
  const env = { ...PACKAGE_ENV, OUT: packages, npm_config_loglevel: 'silent' }
  const argv = ['bash', '-c', `exec 2>&1; ${command}`]
  const { code, stdout } = await runProcess(argv, { cwd: ROOT, env, timeoutMs: COMMAND_TIMEOUT_MS })
  // Without PACKAGE_NODE the package embeds the Node.js of the tests, which may be past its end of life.
  const output = process.env.PACKAGE_NODE ? stdout : stdout.replace(/^warning: Node\.js .*\n/m, '')
  return { code: code ?? 1, output: output.replaceAll(packages, 'dist/package') }
}

async function repack(packages: string, version: string): Promise<void> {
  const directory = tempDir()
  mkdirSync(join(directory, 'tree'))
  const script = `set -e
old=$(ls "$PACKAGES"/*.deb)
dpkg-deb --raw-extract "$old" tree
sed -i "s/^Version: .*/Version: $VERSION/" tree/DEBIAN/control
dpkg-deb --build --root-owner-group -Zzstd -z1 tree "$PACKAGES" >/dev/null`
  const env = { PACKAGES: packages, VERSION: version }
  const { code, stderr } = await runProcess(['bash', '-c', script], {
    cwd: directory,
    env,
    timeoutMs: COMMAND_TIMEOUT_MS,
  })
  if (code !== 0) throw new Error(`no package ${version}: ${stderr}`)
}
