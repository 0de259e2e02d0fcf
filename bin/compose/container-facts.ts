/** Derives what a project's containers can be given, and what they have now, from the machines and the namespace. Pure. */

import { posix } from 'node:path'
import type { ApiObject } from '../../crds/kind/kind.ts'
import { type FileAccess, readFileOwners } from '../../crds/kubernetes/docker-mounts.ts'
import { DOCKER_CONTAINERS } from '../../crds/machine/agent-features.ts'
import {
  isServiceWorkload,
  type ProjectState,
  podAnnotations,
  podSpec,
} from '../../lib/domain/operations/compose/state.ts'
import type { MachineInfo } from '../../lib/domain/server-api/fleet-info.ts'
import { ENFORCE_LABEL } from '../../lib/domain/workloads/pod-security.ts'
import { DEFAULT_DIRECTORY } from './mapping/file-access.ts'
import type { ContainerFacts } from './mapping/input.ts'

/** `machines` is undefined for a server of version 0.4.0. */
export function describeContainers(machines: readonly MachineInfo[] | undefined, state: ProjectState): ContainerFacts {
  const withDocker = machines?.filter(({ hasDocker, agentFeatures }) => hasDocker && agentFeatures !== undefined)
  const workloads = state.own.filter(isServiceWorkload)
  return {
    hasDockerContainers: withDocker?.every(({ agentFeatures }) => agentFeatures?.includes(DOCKER_CONTAINERS)) ?? false,
    allowedSysctls: new Map(withDocker?.map(({ name, allowedUnsafeSysctls = [] }) => [name, allowedUnsafeSysctls])),
    securityLevel: state.namespaceObject?.metadata.labels?.[ENFORCE_LABEL] ?? 'privileged',
    deployedFiles: new Map(workloads.map(({ name, object }) => [name, listFiles(object)])),
  }
}

function listFiles(workload: ApiObject): Map<string, FileAccess> {
  const { containers, volumes = [] } = podSpec(workload)
  const files = new Map<string, FileAccess>()
  for (const { name, mountPath, subPath = '' } of containers[0]?.volumeMounts ?? []) {
    const items = volumes.find((volume) => volume.name === name)?.secret?.items ?? []
    for (const { path, mode = 0 } of items) {
      const file = posix.join(mountPath, path.slice(subPath.length))
      files.set(file, { uid: 0, gid: 0, mode })
      for (let child = file; child.length > mountPath.length; child = posix.dirname(child))
        files.set(posix.dirname(child), DEFAULT_DIRECTORY)
    }
  }
  const owners = readFileOwners({ metadata: { annotations: podAnnotations(workload) } })
  return new Map([...files, ...owners])
}
