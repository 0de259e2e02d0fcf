/**
 * Prepares pod sandboxes and their containers for Docker. A security field is either enforced or keeps the pod from starting:
 * every method that returns Docker options rejects with a ContainerError that names the field.
 */

import type { ContainerCreateOptions } from 'dockerode'
import type { Logger } from 'pino'
import { LABEL } from '../../../crds/keys/containers.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { podLevelResources } from '../../../crds/kubernetes/pod/pod-resources.ts'
import { RuntimeClass } from '../../../crds/kubernetes/quota.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import type { EventRecorder } from '../../../lib/controller/events.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { uidOf } from '../../bound-objects.ts'
import { readKeepaliveSysctls } from '../../lost-machines/keepalive.ts'
import type { MachineNetwork } from '../../network/index.ts'
import { planContainerTasks } from '../../pressure/policy.ts'
import { readTasks } from '../../pressure/readings.ts'
import { openCgroups } from '../../stats/cgroups.ts'
import { type ContainerRequest, containerOptions, sandboxOptions } from '../container-options.ts'
import type { Engine, EngineContainer } from '../engine.ts'
import { hasIpv6 } from '../network/port-listeners.ts'
import { annotatedUser } from '../run-as-user.ts'
import { ContainerError } from '../start-failure.ts'
import { hasOwnCgroupParent } from './daemon-settings.ts'
import { createDnsFiles, type DnsFiles } from './dns-files.ts'
import { type DockerQueries, dockerQueries, isLegacySandbox } from './docker-queries.ts'
import { limitPodCgroup, podCgroupParent, sharedCgroupParent } from './pod-cgroup.ts'
import { readMachineMemory } from './resources.ts'
import { createRuntimeDefaults } from './runtime-defaults.ts'
import { containerRefusal, podRefusal, type Refusal, seLinuxWarning, sysctlRefusal } from './security.ts'

export interface SandboxesOptions {
  readonly client: Pick<ApiClient, 'get'>
  readonly engine: Engine
  readonly dataDir: string
  readonly network: Pick<MachineNetwork, 'localRange' | 'isRangePending' | 'services'>
  readonly events: Pick<EventRecorder, 'record'>
  /** Names and `prefix*` patterns that pods may set in addition to the safe sysctls. */
  readonly allowedUnsafeSysctls?: readonly string[] | undefined
  /** Whether the machine has the slices of lib/os/slices.ts. */
  readonly isConfined?: boolean | undefined
  readonly log: Logger
  readonly signal: AbortSignal
}

export interface Sandboxes {
  /** The final status of a new pod that the machine rejects outright; undefined for every other pod. */
  rejection(pod: Readonly<Pod>): Pod['status']
  /** `allocate` is called once the pod is accepted, and resolves with its address in the pod network, if it gets one. */
  sandboxOptions(
    pod: Readonly<Pod>,
    attempt: number,
    allocate: () => Promise<string | undefined>,
  ): Promise<ContainerCreateOptions>
  containerOptions(request: ContainerRequest): Promise<ContainerCreateOptions>
  /** Applies the pod-level resources before a container starts. Records an Event if the machine cannot. */
  limitPod(pod: Readonly<Pod>, sandbox: EngineContainer): Promise<void>
  readonly dns: DnsFiles
}

const API_TIMEOUT_MS = 30_000

export function createSandboxes(options: SandboxesOptions): Sandboxes {
  const { engine, events, allowedUnsafeSysctls = [], isConfined = false } = options
  const docker = dockerQueries(engine)
  const memory = readMachineMemory()
  const runtimeDefaults = createRuntimeDefaults(docker)
  const findSharedParent = async () =>
    isConfined && !(await hasOwnCgroupParent()) ? sharedCgroupParent(await docker.cgroupDriver()) : undefined
  const onWarning = ({ metadata }: Readonly<Pod>, warning: { reason: string; message: string }) =>
    events.record({ apiVersion: 'v1', kind: 'Pod', metadata }, { type: 'Warning', ...warning })
  return {
    rejection: (pod) => rejectionOf(pod, allowedUnsafeSysctls),
    async sandboxOptions(pod, attempt, allocate) {
      refuse(await podRefusal(pod, allowedUnsafeSysctls, docker.features))
      const runtime = await runtimeOf(pod, docker, options)
      const address = pod.spec.hostNetwork ? undefined : await allocate()
      const cgroupParent = podLevelResources(pod.spec)
        ? podCgroupParent(uidOf(pod), await docker.cgroupDriver(), isConfined)
        : await findSharedParent()
      const network = { hasIpv6: hasIpv6(), defaultSysctls: address ? await readKeepaliveSysctls() : {} }
      return sandboxOptions(pod, attempt, address, { memory, runtime, cgroupParent, ...network })
    },
    async containerOptions(request) {
      const { pod, container, attempt, imageUser, sandboxId } = request
      const defaultUser = annotatedUser(pod, container) ?? imageUser
      const refusal = await containerRefusal(pod, container, defaultUser, docker.features)
      // A container that an older agent ran keeps restarting for as long as its sandbox lasts.
      if (refusal && !(attempt > 0 && isLegacySandbox((await docker.inspect(sandboxId)).Config.Labels))) refuse(refusal)
      const runtime = pod.spec.runtimeClassName ? (await docker.inspect(sandboxId)).HostConfig.Runtime : undefined
      // An older agent may have created the sandbox, without these checks, for a pod that has not started yet.
      if (pod.status?.phase === 'Pending' && attempt === 0) {
        refuse(await podRefusal(pod, allowedUnsafeSysctls, docker.features))
        if (runtime !== undefined && runtime !== (await runtimeOf(pod, docker, options)))
          throw runtimeError(
            `the pod sandbox uses the runtime "${runtime}", not that of its RuntimeClass; recreate the pod`,
          )
      }
      const warning = await seLinuxWarning(pod, container, docker.features)
      if (warning) onWarning(pod, warning)
      const podCgroup = podLevelResources(pod.spec) && (await docker.inspect(sandboxId)).Config.Labels[LABEL.podCgroup]
      const cgroupParent = podCgroup ?? (await findSharedParent())
      const maxTasks = planContainerTasks(readTasks(openCgroups()).capacity)
      return containerOptions(request, {
        memory,
        runtime,
        cgroupParent,
        maxTasks,
        ...(await runtimeDefaults(sandboxId)),
      })
    },
    async limitPod(pod, { labels, pid }) {
      if (podLevelResources(pod.spec) === undefined) return
      const parent = labels[LABEL.podCgroup]
      const problem = parent
        ? await limitPodCgroup(pod, parent, pid).catch(errorMessage)
        : 'an older agent started the pod; recreate it'
      const message = `spec.resources limits each container, but not their sum: ${problem}`
      if (problem) onWarning(pod, { reason: 'PodResourcesNotEnforced', message })
    },
    dns: createDnsFiles({ ...options, docker, onWarning }),
  }
}

function refuse(refusal: Refusal | undefined): void {
  if (refusal) throw new ContainerError(refusal.reason, refusal.message)
}

/**
 * As in Kubernetes, a forbidden sysctl fails the pod. The pod of a ReplicaSet, StatefulSet or DaemonSet stays Pending with the same
 * reason instead, because its controller would replace failed pods without end.
 */
function rejectionOf(pod: Readonly<Pod>, allowedUnsafeSysctls: readonly string[]): Pod['status'] {
  const { metadata, spec, status } = pod
  const isNew = status?.startTime === undefined && status?.phase !== 'Failed' && !metadata.deletionTimestamp
  const refusal = isNew ? sysctlRefusal(pod, allowedUnsafeSysctls) : undefined
  if (refusal === undefined) return undefined
  if (spec.restartPolicy === 'Always' && metadata.ownerReferences?.some(({ controller }) => controller))
    return undefined
  return { ...status, phase: 'Failed', reason: refusal.reason, message: `Pod was rejected: ${refusal.message}` }
}

const runtimeError = (message: string) => new ContainerError('RuntimeClassUnavailable', message)

/** The Docker runtime that has the name of the RuntimeClass's handler; undefined selects Docker's default. */
async function runtimeOf(
  { spec: { runtimeClassName: name } }: Readonly<Pod>,
  docker: DockerQueries,
  { client, signal }: SandboxesOptions,
): Promise<string | undefined> {
  if (!name) return undefined
  const get = (stop: AbortSignal) => client.get(RuntimeClass, name, { signal: stop })
  const { handler } = await withDeadline(signal, API_TIMEOUT_MS, get).catch((error: Error) => {
    if (isApiError(error, 404)) throw runtimeError(`RuntimeClass "${name}" not found`)
    throw runtimeError(`cannot read RuntimeClass "${name}": ${error.message}`)
  })
  const { runtimes } = await docker.features()
  if (runtimes.includes(handler)) return handler
  throw runtimeError(
    `the machine's Docker has no runtime "${handler}", the handler of RuntimeClass "${name}"; add it to "runtimes" in /etc/docker/daemon.json`,
  )
}
