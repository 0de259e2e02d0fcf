/** Checks that Docker can run containers. It lists them from memory, so a listing succeeds even without containerd. */
import type Dockerode from 'dockerode'

/** Docker omits containerd from its components if that does not answer. Rejects if Docker is unreachable. */
export async function reachesContainerd(docker: Dockerode): Promise<boolean> {
  const { Components } = await docker.version()
  const names = (Components ?? []).map(({ Name }) => Name)
  return names.includes('containerd') || !names.includes('Engine')
}
