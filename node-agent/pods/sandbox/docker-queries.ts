/** Read-only queries about the Docker daemon and pod sandboxes, each with a timeout. */
import type { ContainerInspectInfo } from 'dockerode'
import { LABEL, SANDBOX_VERSION_LABEL } from '../../../crds/keys/containers.ts'
import { SANDBOX_VERSION } from '../container-options.ts'
import { call, type Engine } from '../engine.ts'
import { type DockerFeatures, type DockerInfo, parseDockerFeatures } from './security.ts'

export interface DockerQueries {
  /** Cached only briefly, because an administrator can add a runtime while the agent runs. */
  features(): Promise<DockerFeatures>
  cgroupDriver(): Promise<string | undefined>
  usesSystemdCgroupV2(): Promise<boolean>
  inspect(id: string): Promise<ContainerInspectInfo>
  /** The IDs of running sandboxes that an older agent created, by pod UID. */
  legacySandboxes(): Promise<Map<string, string>>
}

type Info = DockerInfo & { readonly CgroupDriver?: string; readonly CgroupVersion?: string }

/** Docker runs several programs to answer. */
const INFO_CACHE_MS = 5_000

export function isLegacySandbox(labels: Readonly<Record<string, string>>): boolean {
  return labels[LABEL.container] === undefined && labels[SANDBOX_VERSION_LABEL] === undefined
}

export function dockerQueries({ docker }: Pick<Engine, 'docker'>): DockerQueries {
  let last: { readonly atMs: number; readonly info: Promise<Info> } | undefined
  const readInfo = (): Promise<Info> => {
    if (last && performance.now() - last.atMs < INFO_CACHE_MS) return last.info
    last = { atMs: performance.now(), info: call<Info>(() => docker.info()) }
    return last.info.catch((error: unknown) => {
      last = undefined
      throw error
    })
  }
  return {
    features: async () => parseDockerFeatures(await readInfo()),
    cgroupDriver: async () => (await readInfo()).CgroupDriver,
    usesSystemdCgroupV2: async () => {
      const info = await readInfo()
      return info.CgroupDriver === 'systemd' && info.CgroupVersion === '2'
    },
    inspect: (id) => call(() => docker.getContainer(id).inspect()),
    legacySandboxes: async () => {
      const running = await call(() => docker.listContainers({ filters: JSON.stringify({ label: [LABEL.uid] }) }))
      const legacy = running.filter(
        ({ Labels }) => !Labels[LABEL.container] && Labels[SANDBOX_VERSION_LABEL] !== SANDBOX_VERSION,
      )
      return new Map(legacy.map(({ Id, Labels }) => [Labels[LABEL.uid] ?? '', Id]))
    },
  }
}
