/**
 * Resolves the environment, mounts and registry credentials of a pod's containers. Referenced ConfigMaps and Secrets
 * are watched while the pod exists, and volume files are updated with them.
 */

import { statfsSync } from 'node:fs'
import { availableParallelism, totalmem } from 'node:os'
import type { MountSettings } from 'dockerode'
import type { Logger } from 'pino'
import type { Pod } from '../../crds/kubernetes/index.ts'
import type { ApiClient, IssuedToken } from '../../lib/client/client.ts'
import { findRegistryLogins, type RegistryLogin } from '../../lib/domain/images/registry-logins.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { uidOf } from '../bound-objects.ts'
import type { MachineServices } from '../services/index.ts'
import type { Contents } from './container-options.ts'
import type { DownwardApiContext } from './downward-api.ts'
import type { ImageInfo, Sandbox } from './engine.ts'
import { buildEnvironment } from './environment.ts'
import type { PodContainer } from './plan.ts'
import type { AllocatedPod } from './resize/allocation.ts'
import { createSandboxes, type Sandboxes, type SandboxesOptions } from './sandbox/index.ts'
import { removePodCgroup } from './sandbox/pod-cgroup.ts'
import { type PodObjects, watchPodObjects } from './sources.ts'
import { ContainerError } from './start-failure.ts'
import type { ClaimedVolumes } from './volumes/claimed.ts'
import type { FileSources, TokenProjection } from './volumes/files.ts'
import type { KeptVolumes } from './volumes/image-volumes.ts'
import { createVolumes } from './volumes/index.ts'

export interface ContentsOptions extends SandboxesOptions {
  readonly client: ApiClient
  readonly claimed: ClaimedVolumes
  readonly services: Pick<MachineServices, 'inNamespace'>
  /** The machine's address. */
  readonly address: () => string
  /** Called when an object that a pod references changes. */
  readonly onChange: () => void
  /** Changes when the tokens that have been issued must be replaced. */
  readonly tokenGeneration?: () => number
}

const SERVICES_MS = 10_000

export interface ResolvedContents extends Contents {
  /** Fills empty volumes, and prepares the mounts of the image's `VOLUME` paths. Rejects with a ContainerError. */
  readonly mountImageVolumes: (image: ImageInfo, isFirstRun: boolean, kept: KeptVolumes) => Promise<MountSettings[]>
}

export interface PodContents {
  readonly sandboxes: Sandboxes
  /** Watches exactly the objects that these pods reference, and refreshes their volumes. */
  sync(pods: readonly Readonly<Pod>[]): void
  /** Rejects with a ContainerError, which is worth retrying once a referenced object changes. */
  resolve(pod: Readonly<Pod>, container: PodContainer, sandbox: Sandbox): Promise<ResolvedContents>
  /** The credentials to try for the image, in order. Records an Event if a pull secret does not exist. */
  loginsFor(pod: Readonly<Pod>, image: string): Promise<readonly RegistryLogin[]>
  clearEmptyDirs(pod: Readonly<Pod>): Promise<void>
  forget(uid: string): Promise<void>
}

export function createPodContents(options: ContentsOptions): PodContents {
  const { client, engine, dataDir, address, events, onChange, log, signal } = options
  const objects = watchPodObjects({ client, onChange, log, signal })
  const tokens = createAccountTokens(options)
  const volumes = createVolumes(engine, dataDir, options.claimed)
  const machine = readMachineCapacity()
  const sourcesOf = async (pod: Readonly<Pod>, podAddress?: string): Promise<FileSources> => ({
    downwardApi: { pod, machine, hostAddress: address(), podAddress: pod.spec.hostNetwork ? address() : podAddress },
    objects: await objects.get(pod),
    token: (projection) => tokens.get(pod, projection),
  })
  const refresher = createRefresher(objects, tokens, async (pod) => volumes.refresh(await sourcesOf(pod)), log)
  const sandboxes = createSandboxes(options)
  return {
    sandboxes,
    sync(pods) {
      volumes.sync(pods)
      const lasting = pods.filter(({ status }) => status?.phase !== 'Succeeded' && status?.phase !== 'Failed')
      objects.retainOnly(lasting)
      sandboxes.dns.migrate(lasting)
      for (const pod of lasting) if (!pod.metadata.deletionTimestamp) void refresher.look(pod)
    },
    async resolve(pod, container, sandbox) {
      let version = objects.versionOf(pod)
      try {
        const sources = await sourcesOf(pod, sandbox.address)
        version = objects.versionOf(pod)
        const services = await servicesFor(pod, options)
        const { apiAddress } = options.network.services()
        const environment = buildEnvironment(container, sources.downwardApi, {
          ...sources.objects,
          apiAddress,
          services,
        })
        const mounts = await volumes.mounts({ container, environment, sources, sandbox })
        const request = { pod, container, mounts, events, sandboxPid: sandbox.pid }
        const mountImageVolumes: ResolvedContents['mountImageVolumes'] = (image, isFirstRun, kept) =>
          volumes.mountImageVolumes({
            ...request,
            imageId: image.id,
            imageVolumes: image.volumes ?? [],
            isFirstRun,
            kept,
          })
        return { environment, mounts: mounts.map(({ settings }) => settings), mountImageVolumes }
      } catch (error) {
        if (!(error instanceof ContainerError)) throw error
        const hasChanged = () => objects.versionOf(pod) !== version || error.hasChanged?.() === true
        throw new ContainerError(error.reason, error.message, hasChanged)
      }
    },
    loginsFor: (pod, image) => loginsFor(pod, image, objects, options),
    clearEmptyDirs: volumes.clearEmptyDirs,
    async forget(uid) {
      refresher.forget(uid)
      tokens.forget(uid)
      await volumes.forget(uid)
      await removePodCgroup(uid).catch((err: unknown) => log.warn({ err, uid }, "failed to remove the pod's cgroup"))
    },
  }
}

async function loginsFor(
  pod: Readonly<Pod>,
  image: string,
  objects: PodObjects,
  { events }: ContentsOptions,
): Promise<RegistryLogin[]> {
  const { metadata, spec } = pod
  const names = (spec.imagePullSecrets ?? []).map(({ name }) => name).filter(Boolean)
  if (names.length === 0) return []
  const { secret } = await objects.get(pod)
  const missing = names.filter((name) => secret(name) === undefined)
  if (missing.length > 0) {
    const message = `Unable to retrieve some image pull secrets (${missing.join(', ')}); attempting to pull the image may not succeed.`
    const event = { type: 'Warning', reason: 'FailedToRetrieveImagePullSecret', message } as const
    events.record({ apiVersion: 'v1', kind: 'Pod', metadata }, event)
  }
  return findRegistryLogins(
    image,
    names.flatMap((name) => secret(name) ?? []),
  )
}

async function servicesFor({ metadata, spec }: Readonly<Pod>, { services, signal }: ContentsOptions) {
  if (spec.enableServiceLinks === false) return []
  const listServices = (stop: AbortSignal) => services.inNamespace(metadata.namespace ?? '', stop)
  return withDeadline(signal, SERVICES_MS, listServices).catch(() => {
    throw new ContainerError(
      'CreateContainerConfigError',
      'timed out waiting for the list of Services from the API server',
    )
  })
}

function readMachineCapacity(): DownwardApiContext['machine'] {
  const { blocks, bsize } = statfsSync('/')
  return { cpu: availableParallelism(), memory: totalmem(), 'ephemeral-storage': blocks * bsize }
}

/** Rewrites a pod's volume files when their sources change or a token is due for renewal. */
function createRefresher(
  objects: PodObjects,
  tokens: AccountTokens,
  refresh: (pod: Readonly<Pod>) => Promise<void>,
  log: Logger,
) {
  const written = new Map<string, string>()
  return {
    async look(pod: AllocatedPod): Promise<void> {
      const uid = uidOf(pod)
      const { labels, annotations } = pod.metadata
      const cacheKey = JSON.stringify([objects.versionOf(pod), labels, annotations, pod.resized?.generation])
      if (written.get(uid) === cacheKey && !tokens.needsRenewal(uid)) return
      written.set(uid, cacheKey)
      try {
        await refresh(pod)
      } catch (error) {
        // The old files stay, and the next round retries.
        written.delete(uid)
        log.debug({ err: error, uid }, 'failed to refresh volumes')
      }
    },
    forget: (uid: string) => void written.delete(uid),
  }
}

interface AccountTokens {
  /** Returns the cached token until it is due for renewal. */
  get(pod: Readonly<Pod>, projection: TokenProjection): Promise<string>
  /** Whether any of the pod's tokens is due for renewal. */
  needsRenewal(uid: string): boolean
  forget(uid: string): void
}

interface CachedToken {
  readonly token: string
  readonly generation: number
  readonly requestedMs: number
  readonly renewAtMs: number
}

const RENEW_AT_FRACTION = 0.8
/** A token that outlives the requested lifetime by more comes from a server whose clock is ahead. */
const MAX_SKEW_MS = 300_000
const SKEWED_RENEWAL_MS = 30_000

/** A token from the future is not valid once the clock is corrected. */
const isDue = ({ requestedMs, renewAtMs }: CachedToken): boolean => Date.now() < requestedMs || Date.now() >= renewAtMs

/** Requests ServiceAccount tokens for pods on demand, and renews them after 80% of their lifetime at the latest. */
function createAccountTokens({ client, signal, tokenGeneration = () => 0 }: ContentsOptions): AccountTokens {
  const isStale = (cached: CachedToken): boolean => cached.generation !== tokenGeneration() || isDue(cached)
  const held = new Map<string, Map<string, CachedToken>>()
  return {
    async get({ metadata, spec }, { audience, expirationSeconds }) {
      const { name, namespace = '', uid = '' } = metadata
      const ofPod = held.get(uid) ?? new Map<string, CachedToken>()
      held.set(uid, ofPod)
      const key = `${audience ?? ''} ${expirationSeconds}`
      const known = ofPod.get(key)
      if (known !== undefined && !isStale(known)) return known.token
      const generation = tokenGeneration()
      const requestedMs = Date.now()
      const { token, expirationTimestamp }: IssuedToken = await client.createToken(
        spec.serviceAccountName || 'default',
        {
          namespace,
          signal,
          expirationSeconds,
          audiences: audience ? [audience] : [],
          boundObjectRef: { kind: 'Pod', apiVersion: 'v1', name, uid },
        },
      )
      const lifeMs = Date.parse(expirationTimestamp) - requestedMs
      const isSkewed = lifeMs > expirationSeconds * 1_000 + MAX_SKEW_MS
      const renewAtMs = requestedMs + (isSkewed ? SKEWED_RENEWAL_MS : RENEW_AT_FRACTION * lifeMs)
      ofPod.set(key, { token, generation, requestedMs, renewAtMs })
      return token
    },
    needsRenewal: (uid) => [...(held.get(uid)?.values() ?? [])].some(isStale),
    forget: (uid) => void held.delete(uid),
  }
}
