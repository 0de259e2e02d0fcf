/** The README's three servers from `machine init`, on Debian hosts whose disks can lose writes, fail and hang. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Machine } from '../../../bin/lab/index.ts'
import { Node } from '../../../crds/kubernetes/index.ts'
import { type ApiClient, connect } from '../../../lib/client/client.ts'
import { createServerList } from '../../../lib/client/server-list.ts'
import { buildOnce, digestFiles } from '../../support/builds/cache.ts'
import type { ShellResult } from '../../support/clients/manual.ts'
import { prepareDebian } from '../../support/lab/debian-hosts.ts'
import type { FileSystemType, HostDisk } from '../../support/lab/host-disk.ts'
import { limitMachine, type MachineLimits } from '../../support/lab/limits.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { importBusyboxScript } from '../../support/pods/import-busybox.ts'
import { commandPath, requirement } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { openSshHosts, SSH_PACKAGES, type SshHosts } from '../machine-add/hosts.ts'
import { bootClones, moveToSnapshot } from './snapshot.ts'

export const HOSTS = ['host1', 'host2', 'host3'] as const
/** Has all of busybox in /bin, and is on every host's disk. */
export const IMAGE = 'power/busybox:1'
/** For `suiteOf`. */
export const NEEDS = ['lab', 'mmdebstrap', 'sshd', 'wireguard', 'docker', 'loop devices', 'xfs'] as const

const PACKAGES = [
  ...['docker.io', 'nftables', 'conntrack', 'haproxy', 'wireguard-tools', 'wireguard-go'],
  ...['restic', 'rsync', 'attr'],
]
const ROOT = join(import.meta.dirname, '../../..')
/** The test code that determines the contents of an installed host. */
const FIXTURE_FILES = [
  'test/faults/machine-add/hosts.ts',
  'test/faults/power/fleet.ts',
  'test/faults/power/snapshot.ts',
  'test/support/lab/debian-disk.sh',
  'test/support/lab/debian-hosts.ts',
  'test/support/pods/import-busybox.ts',
]
const API_PORT = 6443
const BOOT_TIMEOUT_MS = 60_000

export interface HostSize extends MachineLimits {
  readonly diskBytes: number
}

/** The smallest server that providers commonly rent out. A real one allows about 15,000 tasks, which take longer to leak. */
export const SMALL_HOST: HostSize = { memoryBytes: 2 * 2 ** 30, cores: 1, tasks: 4_000, diskBytes: 10 * 2 ** 30 }

export interface PowerFleetOptions {
  /** Default: ext4. */
  readonly fileSystem?: FileSystemType
  /** Default: 40, which is longer than a boot. */
  readonly leaseS?: number
}

/**
 * Call this first in a file that calls `startPowerFleet`. The file continues in its own network namespace, so that
 * concurrent files get the same addresses and can share a snapshot. That namespace has no Internet access, so `download`
 * must cache whatever else the file needs.
 */
export async function preparePowerFleet(download?: () => unknown): Promise<void> {
  const isSkipped = NEEDS.some((need) => requirement(need))
  if (isSkipped) return
  await prepareDebian({ repository: [...SSH_PACKAGES, ...PACKAGES] })
  await download?.()
  moveToOwnNetwork()
}

/** `addHosts` gets an empty lab, and a workstation that has the package. */
async function openFleet(
  fileSystem: FileSystemType,
  addHosts: (fleet: PowerFleet) => Promise<void>,
  size?: HostSize,
): Promise<PowerFleet> {
  const disks = { fileSystem, preinstall: true, bytes: size?.diskBytes }
  const fleet = new PowerFleet(await openSshHosts(PACKAGES, undefined, disks), size)
  try {
    await fleet.hosts.providePackage()
    await addHosts(fleet)
    return fleet
  } catch (error) {
    await fleet[Symbol.asyncDispose]()
    throw error
  }
}

async function createHosts(fleet: PowerFleet, names: readonly string[] = HOSTS): Promise<void> {
  await Promise.all(names.map((name) => fleet.createHost(name)))
}

async function install(fleet: PowerFleet, leaseS: number): Promise<void> {
  await createHosts(fleet)
  await fleet.flotilla(`machine init --lease-duration ${leaseS}s ${HOSTS.map((name) => `root@${name}`).join(' ')}`)
  // The first host stands in for the workstation's Docker.
  await fleet.run(`scp ${commandPath('busybox')} root@host1:/tmp/busybox`)
  await fleet.on('host1', importBusyboxScript(IMAGE, '/tmp/busybox'))
  await fleet.run(`ssh root@host1 docker save ${IMAGE} >busybox.tar && flotilla image load busybox.tar`)
  await fleet.waitUntilBack()
}

/** The file that installs the fleet also boots a clone, so that no test depends on whether it ran first. */
async function cloneInstalled(fleet: PowerFleet, leaseS: number): Promise<void> {
  const { hosts } = fleet
  // A snapshot is used only on the day of its installation, because credentials and backups age.
  const today = new Date().toDateString()
  const packageDigest = digestFiles(hosts.directory, ['dist/package'])
  const inputs = [packageDigest, digestFiles(ROOT, FIXTURE_FILES), hosts.lab.cidr, String(leaseS), today]
  const snapshot = await buildOnce({ kind: 'installed-fleet', inputs }, async (output) => {
    await install(fleet, leaseS)
    await fleet.reconnect()
    await moveToSnapshot(hosts, output)
  })
  await bootClones(hosts, snapshot)
  await fleet.waitUntilBack()
  const isHealthy = async () => (await fleet.flotilla('status --check')).includes('no problems found')
  await until(isHealthy, { what: 'a healthy clone of the fleet', timeoutMs: BOOT_TIMEOUT_MS })
}

/** Fresh hosts and the package, before `machine init`. Without a size, each may use all of the test's host. */
export function openPowerHosts(size?: HostSize, names: readonly string[] = HOSTS): Promise<PowerFleet> {
  return openFleet('ext4', (fleet) => createHosts(fleet, names), size)
}

/**
 * Resolves when all machines are Ready, and everything is on their disks. The fleet has no workloads. It is cloned from
 * a snapshot, except on XFS, which refuses to mount two copies of a disk.
 */
export function startPowerFleet({ fileSystem = 'ext4', leaseS = 40 }: PowerFleetOptions = {}): Promise<PowerFleet> {
  return openFleet(fileSystem, async (fleet) => {
    if (fileSystem === 'ext4') await cloneInstalled(fleet, leaseS)
    else await install(fleet, leaseS)
    await fleet.flush()
  })
}

/** A method that takes a list of hosts acts on them concurrently, and by default on all of `HOSTS`. */
export class PowerFleet implements AsyncDisposable {
  readonly hosts: SshHosts
  readonly #limits: MachineLimits | undefined
  #admin: ApiClient | undefined

  /** The limits apply after `createHost` and `boot`, but not after a reboot that a host starts itself. */
  constructor(hosts: SshHosts, limits?: MachineLimits) {
    this.hosts = hosts
    this.#limits = limits
  }

  /** Fails over between the servers. */
  get admin(): ApiClient {
    this.#admin ??= connect({
      kubeconfigPath: join(this.hosts.directory, 'fleet.kubeconfig'),
      servers: createServerList(HOSTS.map((name) => ({ host: this.address(name), port: API_PORT }))),
    })
    return this.#admin
  }

  /** Makes `admin` read the workstation's kubeconfig again, as is necessary after a CA rotation. */
  async reconnect(): Promise<void> {
    await this.#admin?.close()
    this.#admin = undefined
  }

  address(name: string): string {
    return this.hosts.machine(name).address
  }

  /** Boots a host that `machine add root@NAME` can reach. */
  async createHost(name: string): Promise<void> {
    await this.hosts.create(name)
    await this.#limit(name)
    // Without the fixture's agent.env, the host gets the lease of the fleet.
    await this.on(name, 'rm /etc/flotilla/agent.env && sync --file-system /')
  }

  /** Runs a shell command on the workstation, and resolves with any exit code. */
  shell(command: string): Promise<ShellResult> {
    return this.hosts.workstation(command)
  }

  /** Like `shell`, but rejects if the command fails. Returns its trimmed stdout and stderr. */
  async run(command: string): Promise<string> {
    const { code, output } = await this.shell(command)
    if (code !== 0) throw new Error(`$ ${command}\n${output}(exit code ${code})`)
    return output.trim()
  }

  /** Rejects if the command fails; use `shell` for one that may, such as `flotilla status`. */
  flotilla(args: string): Promise<string> {
    return this.run(`flotilla ${args}`)
  }

  /** Sends the request to the server on `via`, by default the first host that is on. Rejects if kubectl fails. */
  kubectl(args: string, via?: string): Promise<string> {
    const server = via ?? HOSTS.find((name) => this.hosts.machine(name).state === 'on') ?? HOSTS[0]
    const url = `https://${this.address(server)}:${API_PORT}`
    return this.run(`kubectl --cache-dir kubectl-cache --request-timeout 20s --server ${url} ${args}`)
  }

  /** Applies objects or YAML documents with `flotilla apply`, without waiting for them. */
  apply(...manifests: readonly (object | string)[]): Promise<string> {
    const documents = manifests.map((manifest) => (typeof manifest === 'string' ? manifest : JSON.stringify(manifest)))
    return this.flotilla(`apply -f - <<'MANIFEST'\n---\n${documents.join('\n---\n')}\nMANIFEST`)
  }

  /** Writes a file on the workstation, and returns its name. */
  write(name: string, content: string | Uint8Array): string {
    writeFileSync(join(this.hosts.directory, name), content)
    return name
  }

  /** Runs a script as root on a host, and returns its trimmed output. Rejects if the script fails. */
  on(name: string, script: string): Promise<string> {
    return this.hosts.on(name, script)
  }

  /** For `makeReadOnly`, `fail`, `hang`, `thaw`, `snapshot` and `rollBack`. `cut` and `boot` repair a disk. */
  disk(name: string): HostDisk {
    return this.hosts.disk(name)
  }

  async flush(names: readonly string[] = HOSTS): Promise<void> {
    await Promise.all(names.map((name) => this.disk(name).flush()))
  }

  /** Cuts the power, which loses unflushed writes. Note that Docker flushes the disk whenever it creates a container. */
  async cut(names: readonly string[] = HOSTS): Promise<void> {
    const cutOne = async (name: string): Promise<void> => {
      await this.disk(name).cutPower()
      // The network namespace outlives the host, and would refuse connections instead of ignoring them.
      await this.hosts.machine(name).cut()
    }
    await Promise.all(names.map(cutOne))
  }

  /** Resolves as soon as the hosts accept commands, because Flotilla may be waiting for a quorum; see `waitUntilBack`. */
  async boot(names: readonly string[] = HOSTS): Promise<void> {
    const bootOne = async (name: string): Promise<void> => {
      const host = this.hosts.machine(name)
      await host.heal()
      await host.start()
      await this.#limit(name)
      await until(() => isSshdActive(host), { what: `sshd on ${name}`, timeoutMs: BOOT_TIMEOUT_MS })
    }
    await Promise.all(names.map(bootOne))
  }

  /** Waits until the agents have reported Ready in their hosts' current boots. */
  async waitUntilBack(names: readonly string[] = HOSTS): Promise<void> {
    for (const name of names) {
      const bootId = this.hosts.machine(name).bootId()?.replaceAll('-', '')
      const isBack = async (): Promise<boolean> => {
        const { status } = await this.admin.get(Node, name)
        const ready = status?.conditions?.find(({ type }) => type === 'Ready')
        return ready?.status === 'True' && status?.nodeInfo?.bootID?.replaceAll('-', '') === bootId
      }
      await until(isBack, { what: `${name} is Ready after its boot`, timeoutMs: BOOT_TIMEOUT_MS })
    }
  }

  async #limit(name: string): Promise<void> {
    if (this.#limits) await limitMachine(this.hosts.dataDir, name, this.#limits)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#admin?.close()
    await this.hosts[Symbol.asyncDispose]()
  }
}

async function isSshdActive(host: Machine): Promise<boolean> {
  // Until the init script has changed its root and started systemd, a command would see the files of the test's host.
  if (readFileSync(`/proc/${host.pid()}/comm`, 'utf8') !== 'systemd\n') return false
  const { code } = await host.exec(['systemctl', 'is-active', 'ssh'])
  return code === 0
}
