/** The Docker create options of a pod's sandbox and containers. Pure. */

import { posix } from 'node:path'
import type { ContainerCreateOptions, HostConfig, MountSettings } from 'dockerode'
import { LABEL, OOM_GROUP_LABEL, SANDBOX_VERSION_LABEL } from '../../crds/keys/containers.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { podLevelResources } from '../../crds/kubernetes/pod/pod-resources.ts'
import { withDockerBehavior } from './docker-behavior.ts'
import { hostPortsOf } from './host-ports.ts'
import { hashOf, type PodContainer } from './plan.ts'
import { healthCheckLabels, type ImageHealthCheck } from './probes/health-check.ts'
import { restartAtMsOf } from './resize/plan.ts'
import { annotatedUser } from './run-as-user.ts'
import { kernelHostname } from './sandbox/dns-config.ts'
import {
  cgroupSettings,
  containerOomScoreAdj,
  type MachineMemory,
  podSizeOf,
  sandboxOomScoreAdj,
  sizeOf,
} from './sandbox/resources.ts'
import { securityOptions } from './sandbox/security.ts'
import { podNetworkSysctls, sysctlsOf } from './sandbox/sysctls.ts'
import { SANDBOX_IMAGE } from './sandbox-image.ts'
import { withoutExpandedArguments } from './secret-arguments.ts'
import { ContainerError } from './start-failure.ts'
import { sandboxMemoryMounts } from './volumes/in-memory.ts'

/** Docker's default network, for static pods on a machine that has not joined a fleet. */
export const DEFAULT_DOCKER_NETWORK = 'bridge'

export const SANDBOX_VERSION = '3'

/** The settings that depend on the machine. */
export interface HostSettings {
  readonly memory: MachineMemory
  /** Undefined selects Docker's default runtime. */
  readonly runtime: string | undefined
  /** The pod's own cgroup if it has pod-level resources, and otherwise that of all pods, if the machine has one. */
  readonly cgroupParent?: string | undefined
}

/** See sandbox/runtime-defaults.ts. */
export interface RuntimeDefaults {
  /** The soft and hard limit. Undefined leaves them to Docker. */
  readonly openFiles?: number | undefined
  /** Includes threads. */
  readonly maxTasks?: number
  /** Containers run in systemd scopes that support `OOMPolicy=`. */
  readonly hasOomPolicy?: boolean
}

/** The resolved environment and mounts of a container. */
export interface Contents {
  /** `NAME=value` */
  readonly environment: readonly string[]
  readonly mounts: readonly MountSettings[]
}

/** The kernel's limit for one argument or environment variable. */
const MAX_ARGUMENT_LENGTH = 128 * 1_024
/** The most that the kernel takes for all of them together, whatever the stack limit. */
const MAX_EXEC_LENGTH = 6 * 2 ** 20
/** The kubelet's log rotation defaults. The agent reads the files, so daemon.json must not enable compression. */
const LOG_FILES = { 'max-size': String(10 * 2 ** 20), 'max-file': '5', compress: 'false' }
export const MAX_LOG_FILES = Number(LOG_FILES['max-file'])
/** For containers without output. Docker's default driver could fail their start, as fluentd does without its collector. */
export const NO_LOGS = { Type: 'none', Config: {} }
/** runc passes these to systemd, which then sets `memory.oom.group`. Docker before 24 ignores annotations. */
const OOM_POLICY_ANNOTATIONS = {
  'org.systemd.property.OOMPolicy': "'kill'",
  'org.systemd.property.CollectMode': "'inactive-or-failed'",
}

/**
 * Compiling the seccomp filter is a quarter of a sandbox's start, and its program reads no input. It keeps the filter if
 * the pod's containers can see it. This user keeps the containers of `hostPID` pods from tracing it.
 */
const UNFILTERED_SANDBOX_USER = '65535:65535'

interface NetworkSettings {
  readonly hasIpv6: boolean
  readonly defaultSysctls?: Readonly<Record<string, string>>
}

/** `address` is the pod's in the pod network, in CIDR notation. Without one, the pod is on the host's or Docker's network. */
export function sandboxOptions(
  pod: Readonly<Pod>,
  attempt: number,
  address: string | undefined,
  { memory, runtime, cgroupParent, hasIpv6, defaultSysctls }: HostSettings & NetworkSettings,
): ContainerCreateOptions {
  const { spec } = pod
  const onHost = spec.hostNetwork === true
  const podCgroup = podLevelResources(spec) && cgroupParent
  const isUnfiltered = spec.shareProcessNamespace !== true && runtime === undefined
  const bindings = onHost || address ? {} : toPortBindings(pod)
  return {
    name: nameOf(pod, 'sandbox', attempt),
    Image: SANDBOX_IMAGE,
    ...(isUnfiltered && { User: UNFILTERED_SANDBOX_USER }),
    Labels: {
      ...labelsOf(pod, attempt),
      [SANDBOX_VERSION_LABEL]: SANDBOX_VERSION,
      ...(address && { [LABEL.address]: address }),
      ...(podCgroup && { [LABEL.podCgroup]: podCgroup }),
    },
    ...(!onHost && { Hostname: kernelHostname(pod) }),
    ExposedPorts: Object.fromEntries(Object.keys(bindings).map((port) => [port, {}])),
    // The mode `none` alone still runs Docker's network setup, which costs more than the rest of a start.
    NetworkDisabled: address !== undefined,
    HostConfig: {
      NetworkMode: onHost ? 'host' : address ? 'none' : DEFAULT_DOCKER_NETWORK,
      IpcMode: spec.hostIPC ? 'host' : 'shareable',
      PortBindings: bindings,
      LogConfig: NO_LOGS,
      CapDrop: ['ALL'],
      ...(isUnfiltered && { SecurityOpt: ['seccomp=unconfined'] }),
      ReadonlyRootfs: true,
      Mounts: sandboxMemoryMounts(pod),
      Sysctls: address ? { ...defaultSysctls, ...podNetworkSysctls(pod, hasIpv6) } : sysctlsOf(pod),
      OomScoreAdj: sandboxOomScoreAdj(memory),
      ...(cgroupParent && { CgroupParent: cgroupParent }),
      ...(podCgroup && { CpuShares: podSizeOf(pod).cpuShares }),
      ...(runtime && { Runtime: runtime }),
    },
  }
}

function toPortBindings(pod: Readonly<Pod>): Record<string, { HostPort: string; HostIp?: string }[]> {
  const bindings: ReturnType<typeof toPortBindings> = {}
  for (const { containerPort, hostPort, hostIP, protocol } of hostPortsOf(pod)) {
    const port = `${containerPort}/${protocol.toLowerCase()}`
    bindings[port] = [...(bindings[port] ?? []), { HostPort: String(hostPort), ...(hostIP && { HostIp: hostIP }) }]
  }
  return bindings
}

export interface ContainerRequest {
  readonly pod: Readonly<Pod>
  readonly container: PodContainer
  readonly attempt: number
  readonly sandboxId: string
  /** The container whose PID namespace this one joins. */
  readonly targetId?: string | undefined
  readonly contents: Contents
  /** See `ImageInfo`. */
  readonly pinnedId?: string | undefined
  /** Empty for root. */
  readonly imageUser: string
  readonly healthCheck?: ImageHealthCheck | undefined
}

export function containerOptions(
  { pod, container, attempt, sandboxId, targetId, contents, pinnedId, imageUser, healthCheck }: ContainerRequest,
  { memory, runtime, cgroupParent, openFiles, maxTasks, hasOomPolicy }: HostSettings & RuntimeDefaults,
): ContainerCreateOptions {
  const { image = '', command, args, workingDir, tty, stdin, stdinOnce } = container
  const environment = new Map(contents.environment.map((line) => [line.split('=', 1)[0] ?? '', line]))
  const value = (name: string) => environment.get(name)?.slice(name.length + 1)
  const count = execSizeLimit()
  const resizedAtMs = restartAtMsOf(pod, container.name)
  const expand = (words: readonly string[]) => words.map((word) => count(expandVariables(word, value)))
  return {
    name: nameOf(pod, container.name, attempt),
    Image: pinnedId ?? image,
    Labels: {
      ...labelsOf(pod, attempt),
      [LABEL.container]: container.name,
      [LABEL.sandbox]: sandboxId,
      [LABEL.hash]: hashOf(container),
      ...(pinnedId && { [LABEL.image]: image }),
      ...(resizedAtMs > 0 && { [LABEL.resizedAt]: String(resizedAtMs) }),
      [OOM_GROUP_LABEL]: 'true',
      ...healthCheckLabels(pod, healthCheck),
    },
    Env: withoutExpandedArguments(contents.environment),
    ...(command && command.length > 0 && { Entrypoint: expand(command) }),
    // Overriding the entry point also drops the image's arguments.
    ...(args && args.length > 0 ? { Cmd: expand(args) } : command && command.length > 0 && { Cmd: [] }),
    ...(workingDir && { WorkingDir: workingDir }),
    ...userOf(pod, container, imageUser),
    ...(container.lifecycle?.stopSignal && { StopSignal: container.lifecycle.stopSignal }),
    // Probes replace the image's HEALTHCHECK.
    Healthcheck: { Test: ['NONE'] },
    Tty: tty === true,
    OpenStdin: stdin === true,
    StdinOnce: stdinOnce === true,
    HostConfig: {
      ...withDockerBehavior(pod, container, hostConfigOf(pod, container, sandboxId, contents)),
      OomScoreAdj: containerOomScoreAdj(pod, container, memory),
      ...(maxTasks && { PidsLimit: maxTasks }),
      ...(openFiles && { Ulimits: [{ Name: 'nofile', Soft: openFiles, Hard: openFiles }] }),
      ...(hasOomPolicy && { Annotations: OOM_POLICY_ANNOTATIONS }),
      ...(runtime && { Runtime: runtime }),
      ...(cgroupParent && { CgroupParent: cgroupParent }),
      ...(targetId && { PidMode: `container:${targetId}` }),
    },
  }
}

/**
 * Replaces `$(NAME)` with the variable's value and `$$` with `$`; unknown references stay as they are. Throws a ContainerError once
 * the inserted values exceed what the kernel accepts, since variables that refer to each other can grow exponentially.
 */
export function expandVariables(text: string, value: (name: string) => string | undefined): string {
  let inserted = 0
  return text.replace(/\$\$|\$\(([^)\s]*)(\)?)/g, (found, name?: string, close?: string) => {
    if (name === undefined) return '$'
    if (close === '') return found.replaceAll('$$', '$')
    const replacement = name === '' ? undefined : value(name)
    inserted += replacement?.length ?? 0
    if (inserted <= MAX_ARGUMENT_LENGTH) return replacement ?? found
    const message = `expanding $(${name}) exceeds the limit of 128 KiB for one argument or variable; use a volume instead`
    throw new ContainerError('CreateContainerConfigError', message)
  })
}

/** Returns a function that passes strings through, and throws a ContainerError once no process could be started with them all. */
export function execSizeLimit(): (text: string) => string {
  let total = 0
  return (text) => {
    total += text.length
    if (total <= MAX_EXEC_LENGTH) return text
    const message = 'the arguments or environment variables exceed 6 MiB; use a volume instead'
    throw new ContainerError('CreateContainerConfigError', message)
  }
}

/** Keeps the annotation's or the image's user if only `runAsGroup` is set. */
function userOf(pod: Readonly<Pod>, container: PodContainer, imageUser: string): Pick<ContainerCreateOptions, 'User'> {
  const { securityContext: own } = container
  const user = own?.runAsUser ?? pod.spec.securityContext?.runAsUser
  const group = own?.runAsGroup ?? pod.spec.securityContext?.runAsGroup
  const annotated = annotatedUser(pod, container)
  if (user === undefined && group === undefined) return annotated === undefined ? {} : { User: annotated }
  const defaultUser = (annotated ?? imageUser).split(':')[0] || 0
  return { User: group === undefined ? `${user}` : `${user ?? defaultUser}:${group}` }
}

function hostConfigOf(pod: Readonly<Pod>, container: PodContainer, sandboxId: string, contents: Contents): HostConfig {
  const { spec } = pod
  const { securityContext: own = {} } = container
  const sandbox = `container:${sandboxId}`
  const groups = [spec.securityContext?.fsGroup, ...(spec.securityContext?.supplementalGroups ?? [])]
  return {
    NetworkMode: sandbox,
    IpcMode: spec.hostIPC ? 'host' : sandbox,
    ...(spec.hostPID ? { PidMode: 'host' } : spec.shareProcessNamespace ? { PidMode: sandbox } : {}),
    RestartPolicy: { Name: 'no' },
    LogConfig: { Type: 'json-file', Config: LOG_FILES },
    Mounts: withRecursiveReadOnly(contents.mounts, container),
    Privileged: own.privileged === true,
    ReadonlyRootfs: own.readOnlyRootFilesystem === true,
    CapAdd: own.capabilities?.add ?? [],
    CapDrop: own.capabilities?.drop ?? [],
    GroupAdd: groups.filter((group) => group !== undefined).map(String),
    SecurityOpt: securityOptions(pod, container),
    ...cgroupSettings(sizeOf(pod, container)),
  }
}

/** Makes Docker fail, instead of falling back to a plain read-only mount, where `recursiveReadOnly` is `Enabled`. */
function withRecursiveReadOnly(mounts: readonly MountSettings[], { volumeMounts = [] }: PodContainer): MountSettings[] {
  const enabled = volumeMounts.filter(({ recursiveReadOnly }) => recursiveReadOnly === 'Enabled')
  const targets = new Set(enabled.map(({ mountPath }) => posix.resolve('/', mountPath)))
  return mounts.map((mount) => {
    if (mount.Type !== 'bind' || !mount.ReadOnly || !targets.has(posix.resolve('/', mount.Target))) return mount
    const options = { ...mount.BindOptions, ReadOnlyForceRecursive: true }
    return { ...mount, BindOptions: options as NonNullable<MountSettings['BindOptions']> }
  })
}

function labelsOf({ metadata }: Readonly<Pod>, attempt: number): Record<string, string> {
  return {
    [LABEL.uid]: metadata.uid ?? '',
    [LABEL.name]: metadata.name,
    [LABEL.namespace]: metadata.namespace ?? '',
    [LABEL.attempt]: String(attempt),
  }
}

/** Deterministic, so that a repeated create finds the existing container. */
function nameOf({ metadata }: Readonly<Pod>, part: string, attempt: number): string {
  return ['flotilla', part, metadata.name, metadata.namespace, metadata.uid, attempt].join('_')
}
