/** Debian's image registry. Docker allows plain HTTP only on loopback, so each host runs one on the same storage. */
import { join } from 'node:path'
import { type UserDocker, writeProject } from '../../support/compose/compose.ts'
import { type Packages, rootOf, unpack } from '../../support/lab/debian-packages.ts'
import { BUSYBOX } from '../../support/pods/dockerd.ts'
import { type RunningProcess, startProcess } from '../../support/processes/process.ts'
import { tempDir } from '../../support/temp-dir.ts'

const PACKAGES: Packages = { name: 'docker-registry', suite: 'bookworm', packages: ['docker-registry'] }
const PORT = 5000
export const REGISTRY_HOST = `127.0.0.1:${PORT}`

export interface Registry extends AsyncDisposable {
  /** Also listens in the network namespace of that process. A lab machine has a new one after each boot. */
  serveTo(pid: number): Promise<void>
  /** Moves the tag `latest` to a busybox image with the variable VERSION. No Docker has pulled the result. */
  publish(repository: string, version: number): Promise<void>
}

export async function startRegistry(user: UserDocker): Promise<Registry> {
  unpack(PACKAGES)
  const config = { version: 0.1, http: { addr: REGISTRY_HOST }, storage: { filesystem: { rootdirectory: tempDir() } } }
  const cwd = writeProject('registry', {
    'config.yml': JSON.stringify(config),
    Dockerfile: `FROM ${BUSYBOX}\nARG VERSION\nENV VERSION=$VERSION\n`,
  })
  const program = join(rootOf(PACKAGES), 'usr/bin/docker-registry')
  const servers: RunningProcess[] = []
  const serveTo = async (pid: number): Promise<void> => {
    const server = await startProcess(['nsenter', `--target=${pid}`, '--net', program, 'serve', 'config.yml'], { cwd })
    servers.push(server)
    await server.waitForLine(/listening on/, { timeoutMs: 60_000 })
  }
  await serveTo(user.pid)
  return {
    serveTo,
    async publish(repository, version) {
      // With another name for the registry, the tag that Compose uses stays where it is.
      const name = `localhost:${PORT}/${repository}`
      await user.docker(['build', '--tag', name, '--build-arg', `VERSION=${version}`, cwd])
      await user.docker(['push', name])
    },
    async [Symbol.asyncDispose]() {
      await Promise.all(servers.map((server) => server.stop('SIGKILL')))
    },
  }
}
