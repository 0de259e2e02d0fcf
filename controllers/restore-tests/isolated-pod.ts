/** Derives the pod in which a restore test's command runs from the application's pod. Pure. */
import type { TestedBackup } from '../../crds/backup/restore-test.ts'
import { Pod } from '../../crds/kubernetes/index.ts'
import type { ClaimUser } from '../../lib/domain/workloads/claim-groups.ts'

type Container = Pod['spec']['containers'][number]
type Volume = NonNullable<Pod['spec']['volumes']>[number]
type Mount = NonNullable<Container['volumeMounts']>[number]

/** Docker's defaults. Others, such as SYS_ADMIN, could reach the live data. */
const CONFINED_CAPABILITIES = [
  ...['AUDIT_WRITE', 'CHOWN', 'DAC_OVERRIDE', 'FOWNER', 'FSETID', 'KILL', 'MKNOD', 'NET_BIND_SERVICE', 'NET_RAW'],
  ...['SETFCAP', 'SETGID', 'SETPCAP', 'SETUID', 'SYS_CHROOT'],
]

function allContainers(spec: Pod['spec']): Container[] {
  return [...spec.containers, ...(spec.initContainers ?? [])]
}

function mountedClaim(spec: Pod['spec'], mount: Mount): string | undefined {
  return spec.volumes?.find(({ name }) => name === mount.name)?.persistentVolumeClaim?.claimName
}

/** The first container that mounts one of the claims and, if a name is given, has that name. */
export function findContainer(
  { spec }: ClaimUser,
  claimNames: readonly string[],
  name: string | undefined,
): Container | undefined {
  return allContainers(spec)
    .filter((container) => name === undefined || container.name === name)
    .find(({ volumeMounts }) => volumeMounts?.some((mount) => claimNames.includes(mountedClaim(spec, mount) ?? '')))
}

/**
 * Copies only fields that are known to be harmless, which leaves out ports, probes, hooks and the host's namespaces. The
 * remaining claims stand for their copies. The agent restricts hostPath volumes, because only it can resolve them.
 */
export function buildIsolatedPod(
  { metadata, spec }: ClaimUser,
  container: Container,
  command: readonly string[],
  backups: readonly TestedBackup[],
): Pod {
  const { name, image, imagePullPolicy, workingDir, env, envFrom, resources, volumeMounts = [] } = container
  const { securityContext, imagePullSecrets, runtimeClassName, serviceAccountName, hostname, subdomain } = spec
  const volumes = (spec.volumes ?? []).filter((volume) => volumeMounts.some((mount) => mount.name === volume.name))
  const isolated = {
    name,
    image,
    workingDir,
    env,
    envFrom,
    resources,
    // The tag may have moved since the application started.
    imagePullPolicy: imagePullPolicy === 'Never' ? 'Never' : 'IfNotPresent',
    // As with exec, the arguments are literal.
    command: command.map((word) => word.replaceAll('$', () => '$$')),
    securityContext: dropPrivileges(container.securityContext),
    volumeMounts: volumeMounts.map((mount) => isolateMount(mount, spec, backups)),
  }
  return {
    apiVersion: Pod.apiVersion,
    kind: Pod.kind,
    metadata: { name: metadata.name, labels: metadata.labels, annotations: metadata.annotations },
    spec: {
      securityContext,
      imagePullSecrets,
      runtimeClassName,
      serviceAccountName,
      hostname,
      subdomain,
      restartPolicy: 'Never',
      enableServiceLinks: spec.enableServiceLinks,
      dnsPolicy: 'None',
      containers: [isolated],
      volumes: volumes.map((volume) => isolateVolume(volume, backups)),
    },
  } as Pod
}

function dropPrivileges(context: Container['securityContext']): Container['securityContext'] {
  const add = context?.capabilities?.add?.filter((name) => CONFINED_CAPABILITIES.includes(name.replace(/^CAP_/, '')))
  return { ...context, privileged: false, capabilities: { ...context?.capabilities, add } }
}

function isolateMount(mount: Mount, spec: Pod['spec'], backups: readonly TestedBackup[]): Mount {
  const { name, mountPath, subPath, subPathExpr, readOnly, recursiveReadOnly } = mount
  const backup = backups.find(({ sourceName }) => sourceName === mountedClaim(spec, mount))
  // A dump is in the root of its copy, where a subPath would hide it.
  if (backup?.method === 'Dump') return { name, mountPath }
  const isWritable = allContainers(spec).some(({ volumeMounts }) =>
    volumeMounts?.some((other) => other.name === name && !other.readOnly),
  )
  // A volume that any container writes to is live data, which the agent recognizes by its writable mount.
  return { name, mountPath, subPath, subPathExpr, ...(!isWritable && { readOnly, recursiveReadOnly }) }
}

function isolateVolume(volume: Volume, backups: readonly TestedBackup[]): Volume {
  const { name, configMap, secret, downwardAPI, emptyDir, hostPath, projected, persistentVolumeClaim } = volume
  if (projected) {
    const sources = projected.sources?.filter(({ serviceAccountToken }) => !serviceAccountToken)
    return { name, projected: { ...projected, sources } }
  }
  const isRestored = backups.some(({ sourceName }) => sourceName === persistentVolumeClaim?.claimName)
  return isRestored || configMap || secret || downwardAPI || emptyDir || hostPath ? volume : { name, emptyDir: {} }
}
