/** Writes /etc/resolv.conf, /etc/hosts and /etc/hostname of pods. All containers of a pod share these files. */
import { mkdir, open, writeFile } from 'node:fs/promises'
import { hostname } from 'node:os'
import { join, posix } from 'node:path'
import type { ContainerInspectInfo, MountSettings } from 'dockerode'
import type { Logger } from 'pino'
import { LABEL } from '../../../crds/keys/containers.ts'
import { wantsDockerDns } from '../../../crds/kubernetes/docker-annotations.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { keyedLimiter } from '../../../lib/async/limiter.ts'
import { readTextOrEmpty } from '../../../lib/os/files.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { isStaticUid, uidOf } from '../../bound-objects.ts'
import { setClientNamespace } from '../../dns/client-namespaces.ts'
import { formatResolvConf, parseResolvConf } from '../../dns/resolv-conf.ts'
import type { MachineNetwork } from '../../network/index.ts'
import { DEFAULT_DOCKER_NETWORK } from '../container-options.ts'
import type { EngineContainer } from '../engine.ts'
import type { PodContainer } from '../plan.ts'
import { podDirectory } from '../volumes/pod-directories.ts'
import { type DnsWarning, hostNetworkHostsFile, kernelHostname, podHostsFile, podResolvConf } from './dns-config.ts'
import type { DockerQueries } from './docker-queries.ts'
import { DOCKER_RESOLVER, redirectDockerResolver } from './docker-resolver.ts'

interface DnsFilesOptions {
  readonly docker: DockerQueries
  readonly dataDir: string
  readonly network: Pick<MachineNetwork, 'localRange' | 'isRangePending' | 'services'>
  readonly onWarning: (pod: Readonly<Pod>, warning: DnsWarning) => void
  readonly log: Logger
}

export interface DnsFiles {
  /** Creates the files if necessary, and returns the mounts of those that the container does not mount itself. */
  mounts(pod: Readonly<Pod>, container: PodContainer): Promise<MountSettings[]>
  /** Writes the files once per sandbox, so edits by the pod's containers last. The sandbox must be running. */
  write(pod: Readonly<Pod>, sandbox: EngineContainer): Promise<void>
  /** In the background, moves running pods that an older agent started off Docker's resolver. */
  migrate(pods: readonly Readonly<Pod>[]): void
}

const RESOLVED_UPSTREAMS = '/run/systemd/resolve/resolv.conf'
/** A container can grow its resolv.conf without limit. */
const MAX_READ_BYTES = 8_192
/** Docker 28 provides none of them for a sandbox whose networking is disabled. */
const FILES = ['hostname', 'hosts', 'resolv.conf']

export function createDnsFiles(options: DnsFilesOptions): DnsFiles {
  const directoryOf = (pod: Readonly<Pod>) => join(podDirectory(options.dataDir, uidOf(pod)), 'etc')
  const serialize = keyedLimiter()
  return {
    async mounts(pod, { volumeMounts = [], securityContext }) {
      const directory = directoryOf(pod)
      await mkdir(directory, { recursive: true })
      for (const name of FILES) await createReadable(join(directory, name))
      const own = volumeMounts.map(({ mountPath }) => posix.resolve('/', mountPath))
      const ReadOnly = securityContext?.readOnlyRootFilesystem === true
      return FILES.filter((name) => !own.includes(`/etc/${name}`)).map((name) => ({
        Type: 'bind',
        Source: join(directory, name),
        Target: `/etc/${name}`,
        ReadOnly,
      }))
    },
    write: (pod, sandbox) =>
      serialize(uidOf(pod), async () => {
        const file = (name: string) => join(directoryOf(pod), name)
        if ((await readStart(file('sandbox')).catch(() => '')) === sandbox.id) return
        const inspected = sandbox.labels[LABEL.address] ? undefined : await options.docker.inspect(sandbox.id)
        if (sandbox.labels[LABEL.address]) await setUpDockerDns(pod, sandbox, options)
        await mkdir(directoryOf(pod), { recursive: true })
        await writeFile(file('resolv.conf'), resolvConfOf(pod, inspected, options))
        await writeFile(file('hosts'), hostsOf(pod, sandbox))
        await writeFile(file('hostname'), `${pod.spec.hostNetwork ? hostname() : kernelHostname(pod)}\n`)
        await writeFile(file('sandbox'), sandbox.id)
      }),
    migrate: createMigration(options),
  }
}

/** The pod starts even if the redirection fails, because most programs use the name server in resolv.conf. */
async function setUpDockerDns(pod: Readonly<Pod>, sandbox: EngineContainer, options: DnsFilesOptions): Promise<void> {
  const { dataDir, network, onWarning } = options
  if (sandbox.address === undefined) return
  const isWanted = wantsDockerDns(pod)
  await setClientNamespace(dataDir, sandbox.address, isWanted ? pod.metadata.namespace : undefined)
  if (!isWanted) return
  await redirectDockerResolver(sandbox, network.services().dnsAddress).catch((error: unknown) => {
    const message = `DNS does not answer at ${DOCKER_RESOLVER} in this pod: ${errorMessage(error)}`
    onWarning(pod, { reason: 'DNSConfigForming', message })
  })
}

/** Containers may run as any user, whatever the agent's umask. */
async function createReadable(path: string): Promise<void> {
  const file = await open(path, 'a')
  try {
    await file.chmod(0o644)
  } finally {
    await file.close()
  }
}

function hostsOf(pod: Readonly<Pod>, { address }: EngineContainer): string {
  if (pod.spec.hostNetwork) return hostNetworkHostsFile(pod, readTextOrEmpty('/etc/hosts'))
  if (address) return podHostsFile(pod, address)
  throw new Error('cannot write /etc/hosts: the pod sandbox has no IP address')
}

/** `sandbox` is needed only if Docker provides its network. */
function resolvConfOf(
  pod: Readonly<Pod>,
  sandbox: ContainerInspectInfo | undefined,
  { network, onWarning }: DnsFilesOptions,
): string {
  // A pod on the host network can start before the machine has its range. Only static pods run in a fleet without one.
  const hasClusterDns = pod.spec.hostNetwork
    ? !isStaticUid(uidOf(pod)) || network.localRange() !== undefined || network.isRangePending()
    : sandbox?.HostConfig.NetworkMode !== DEFAULT_DOCKER_NETWORK
  const { resolvConf, warnings } = podResolvConf(pod, {
    resolvConf: parseResolvConf(readTextOrEmpty('/etc/resolv.conf')),
    resolvedUpstreams: parseResolvConf(readTextOrEmpty(RESOLVED_UPSTREAMS)).nameservers,
    hasClusterDns,
    dnsAddress: network.services().dnsAddress,
  })
  for (const warning of warnings) onWarning(pod, warning)
  return formatResolvConf(resolvConf)
}

/** Lists the older agent's sandboxes once, and handles each when its pod is known. A failure is retried with the next call. */
function createMigration(options: DnsFilesOptions): DnsFiles['migrate'] {
  let remaining: Map<string, string> | undefined
  let isRunning = false
  const migrate = async (pods: readonly Readonly<Pod>[]): Promise<void> => {
    remaining ??= await options.docker.legacySandboxes()
    for (const pod of pods) {
      const id = remaining.get(uidOf(pod))
      if (id === undefined) continue
      try {
        const sandbox = await options.docker.inspect(id)
        const { nameservers } = parseResolvConf(await readStart(sandbox.ResolvConfPath))
        if (nameservers.includes(DOCKER_RESOLVER))
          await overwrite(sandbox, sandbox.ResolvConfPath, resolvConfOf(pod, sandbox, options))
        remaining.delete(uidOf(pod))
      } catch (error) {
        options.log.warn({ err: error, uid: uidOf(pod) }, "could not move the pod off Docker's resolver")
      }
    }
  }
  return (pods) => {
    if (isRunning || remaining?.size === 0) return
    isRunning = true
    migrate(pods)
      .catch((error: unknown) => options.log.debug({ err: error }, 'could not list pod sandboxes'))
      .finally(() => {
        isRunning = false
      })
  }
}

/** Keeps the inode, which containers have mounted, and never leaves the file empty. */
async function overwrite({ Id }: ContainerInspectInfo, path: string, text: string): Promise<void> {
  if (!path.includes(Id)) throw new Error(`cannot configure DNS: "${path}" is not a file of the pod sandbox`)
  const file = await open(path, 'r+')
  try {
    await file.writeFile(text)
    await file.truncate(Buffer.byteLength(text))
  } finally {
    await file.close()
  }
}

async function readStart(path: string): Promise<string> {
  const file = await open(path)
  try {
    const { buffer, bytesRead } = await file.read(Buffer.alloc(MAX_READ_BYTES), 0, MAX_READ_BYTES, 0)
    return buffer.toString('utf8', 0, bytesRead)
  } finally {
    await file.close()
  }
}
