/** No registry is reachable, so the public images that the guides name are built from Debian's packages. */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { architecture } from '../../../crds/kubernetes/node-labels.ts'
import type { UserDocker } from '../../support/compose/compose.ts'
import { type Packages, unpack } from '../../support/lab/debian-packages.ts'
import { importDebianImage } from '../../support/pods/debian-image.ts'
import { runProcess } from '../../support/processes/process.ts'

const BUILD_TIMEOUT_MS = 900_000
const PATRONI_EXAMPLE = 'manifests/examples/postgresql'
const WITH_DEPENDENCIES = { suite: 'bookworm', architecture: architecture(process.arch) }
const POSTGRESQL: Packages = {
  ...WITH_DEPENDENCIES,
  name: 'guides-postgresql',
  packages: ['postgresql-15', 'busybox', 'util-linux'],
}
const NGINX: Packages = { ...WITH_DEPENDENCIES, name: 'guides-nginx', packages: ['nginx', 'busybox'] }

// After its download, an image can be built without Internet access.
export const downloadPostgres = (): void => unpack(POSTGRESQL)
export const downloadNginx = (): void => unpack(NGINX)
export const downloadPatroni = (example = PATRONI_EXAMPLE): Promise<void> =>
  runPatroniScript(['--download-only', example])

async function runPatroniScript(args: readonly string[], env: UserDocker['env'] = {}): Promise<void> {
  const script = join(import.meta.dirname, 'images/patroni.sh')
  const { code, stderr } = await runProcess([script, ...args], { env, timeoutMs: BUILD_TIMEOUT_MS })
  assert.is(code, 0, stderr)
}

/** Builds `postgres:17`, which contains Debian 12's PostgreSQL 15. */
export async function buildPostgresImage(docker: UserDocker): Promise<void> {
  await importDebianImage(docker, 'debian-postgresql', [POSTGRESQL])
  await docker.docker(['build', '--tag', 'postgres:17', join(import.meta.dirname, 'images/postgres')])
}

/** All tags contain Debian 12's nginx, which sends its tag in the header X-Release. */
export async function buildNginxImages(docker: UserDocker, tags: readonly string[]): Promise<void> {
  await importDebianImage(docker, 'debian-nginx', [NGINX])
  for (const tag of tags) {
    const options = ['--tag', `nginx:${tag}`, '--build-arg', `RELEASE=${tag}`]
    await docker.docker(['build', ...options, join(import.meta.dirname, 'images/nginx')])
  }
}

/** Builds `patroni:17`, or an earlier example's image, from its own Dockerfile. It is cached until its inputs change. */
export function buildPatroniImage({ env }: UserDocker, example = PATRONI_EXAMPLE): Promise<void> {
  return runPatroniScript([example], env)
}
