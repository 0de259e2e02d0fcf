/**
 * What a pod's containers get besides their images: environment, mounts, and logins at registries. What they take from
 * ConfigMaps and Secrets is followed as long as the pod is there, and its files change with them.
 */

import { statfsSync } from 'node:fs'
import { availableParallelism, totalmem } from 'node:os'
import type { Logger } from 'pino'
import type { Pod } from '../../crds/core/index.ts'
import type { ApiClient } from '../../lib/client.ts'
import { withDeadline } from '../../lib/deadline.ts'
import { uidOf } from '../bound-objects.ts'
import type { MachineServices } from '../services/index.ts'
import { type AccountTokens, createAccountTokens } from './account-tokens.ts'
import type { Contents } from './container-options.ts'
import type { RegistryLogin, Sandbox } from './engine.ts'
import { environmentOf } from './environment.ts'
import type { PodFacts } from './own-facts.ts'
import type { PodContainer } from './plan.ts'
import { loginFor } from './registry-logins.ts'
import { createSandboxes, type Sandboxes, type SandboxesOptions } from './sandbox/index.ts'
import { followPodObjects, type PodObjects } from './sources.ts'
import { ContainerError } from './trouble.ts'
import type { ClaimedVolumes } from './volumes/claimed.ts'
import type { FileSources } from './volumes/files.ts'
import { createVolumes } from './volumes/index.ts'

interface ContentsOptions extends SandboxesOptions {
  readonly client: ApiClient
  readonly claimed: ClaimedVolumes
  readonly services: Pick<MachineServices, 'inNamespace'>
  /** The machine's. */
  readonly address: () => string
  /** Something that pods name has become another. */
  readonly onChange: () => void
}

const SERVICES_MS = 10_000

export interface PodContents {
  readonly sandboxes: Sandboxes
  /** Follows what these pods name, and nothing else, and brings their volumes up to date. */
  keep(pods: readonly Readonly<Pod>[]): void
  /** Rejects with a ContainerError, which is worth another try once something that the pod names has changed. */
  of(pod: Readonly<Pod>, container: PodContainer, sandbox: Sandbox): Promise<Contents>
  loginFor(pod: Readonly<Pod>, image: string): Promise<RegistryLogin | undefined>
  forget(uid: string): Promise<void>
}

export function createPodContents(options: ContentsOptions): PodContents {
  const { client, engine, dataDir, address, onChange, log, signal } = options
  const objects = followPodObjects({ client, onChange, log, signal })
  const tokens = createAccountTokens(client, signal)
  const volumes = createVolumes(engine, dataDir, options.claimed)
  const machine = wholeMachine()
  const sourcesOf = async (pod: Readonly<Pod>, podAddress?: string): Promise<FileSources> => ({
    facts: { pod, machine, hostAddress: address(), podAddress: pod.spec.hostNetwork ? address() : podAddress },
    objects: await objects.of(pod),
    token: (projection) => tokens.of(pod, projection),
  })
  const refresher = createRefresher(objects, tokens, async (pod) => volumes.refresh(await sourcesOf(pod)), log)
  const sandboxes = createSandboxes(options)
  return {
    sandboxes,
    keep(pods) {
      volumes.keep(pods)
      const lasting = pods.filter(({ status }) => status?.phase !== 'Succeeded' && status?.phase !== 'Failed')
      objects.keepTo(lasting)
      sandboxes.dns.migrate(lasting)
      for (const pod of lasting) if (!pod.metadata.deletionTimestamp) void refresher.look(pod)
    },
    async of(pod, container, sandbox) {
      let version = objects.versionOf(pod)
      try {
        const sources = await sourcesOf(pod, sandbox.address)
        version = objects.versionOf(pod)
        const services = await servicesFor(pod, options)
        const environment = environmentOf(container, sources.facts, { ...sources.objects, services })
        return { environment, mounts: await volumes.mounts({ container, environment, sources, sandbox }) }
      } catch (error) {
        if (!(error instanceof ContainerError)) throw error
        const hasChanged = () => objects.versionOf(pod) !== version || error.hasChanged?.() === true
        throw new ContainerError(error.reason, error.message, hasChanged)
      }
    },
    async loginFor(pod, image) {
      const names = pod.spec.imagePullSecrets ?? []
      if (names.length === 0) return undefined
      const { secret } = await objects.of(pod)
      const secrets = names.map(({ name }) => secret(name)).filter((one) => one !== undefined)
      return loginFor(image, secrets)
    },
    async forget(uid) {
      refresher.forget(uid)
      tokens.forget(uid)
      sandboxes.dns.forget(uid)
      await volumes.forget(uid)
    },
  }
}

async function servicesFor({ metadata, spec }: Readonly<Pod>, { services, signal }: ContentsOptions) {
  if (spec.enableServiceLinks === false) return []
  const ask = (stop: AbortSignal) => services.inNamespace(metadata.namespace ?? '', stop)
  return withDeadline(signal, SERVICES_MS, ask).catch(() => {
    throw new ContainerError('CreateContainerConfigError', 'the server has not told of the Services yet')
  })
}

function wholeMachine(): PodFacts['machine'] {
  const { blocks, bsize } = statfsSync('/')
  return { cpu: availableParallelism(), memory: totalmem(), 'ephemeral-storage': blocks * bsize }
}

/** Has the files of a pod written again when what they are made of is another, or a token has become old. */
function createRefresher(
  objects: PodObjects,
  tokens: AccountTokens,
  refresh: (pod: Readonly<Pod>) => Promise<void>,
  log: Logger,
) {
  const written = new Map<string, string>()
  return {
    async look(pod: Readonly<Pod>): Promise<void> {
      const uid = uidOf(pod)
      const { labels, annotations } = pod.metadata
      const madeOf = JSON.stringify([objects.versionOf(pod), labels, annotations])
      if (written.get(uid) === madeOf && !tokens.areDue(uid)) return
      written.set(uid, madeOf)
      try {
        await refresh(pod)
      } catch (error) {
        // The files stay as they were, and the next round tries again.
        written.delete(uid)
        log.debug({ err: error, uid }, 'volumes not brought up to date')
      }
    },
    forget: (uid: string) => void written.delete(uid),
  }
}
