/** Removes the pods of a machine whose agent has stopped. Persistent volumes and the pods' images stay. */
import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { removeDanglingLogLinks } from '../monitoring/log-links.ts'
import { call, DOCKER_SOCKET, type Engine, openEngine } from './engine.ts'
import { type ObservedPod, observedPods } from './observed-pod.ts'
import { removePodCgroup } from './sandbox/pod-cgroup.ts'
import { SANDBOX_IMAGE } from './sandbox-image.ts'
import { removeMemoryVolumes } from './volumes/in-memory.ts'
import { secretsDirectory } from './volumes/pod-directories.ts'
import { unstageSubPaths } from './volumes/sub-path.ts'

/** Kubernetes' default. A pod's own period is unknown without the API server. */
const GRACE_SECONDS = 30

/** Resolves with the number of pods. Rejects if Docker is installed but unreachable. */
export async function removeAllPods(): Promise<number> {
  if (!existsSync(DOCKER_SOCKET)) return 0
  const engine = await openEngine()
  const pods = [...observedPods(await engine.containers()).values()]
  const results = await Promise.allSettled(pods.map((pod) => removePod(engine, pod)))
  for (const result of results) if (result.status === 'rejected') throw result.reason
  await removeDanglingLogLinks()
  await call(() => engine.docker.getImage(SANDBOX_IMAGE).remove()).catch(() => undefined) // the first pod creates it
  return pods.length
}

async function removePod(engine: Engine, { uid, containers, sandboxes }: ObservedPod): Promise<void> {
  const applications = [...containers.values()].flat()
  await Promise.all(applications.map(({ id }) => engine.stop(id, GRACE_SECONDS)))
  for (const { id } of [...applications, ...sandboxes]) await engine.remove(id)
  await removePodCgroup(uid)
  await unstageSubPaths(uid)
  await call(() => removeMemoryVolumes(engine, uid))
  await rm(await secretsDirectory(uid), { recursive: true, force: true })
}
