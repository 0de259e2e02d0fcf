/** Reads images from the user's Docker, without a fleet. */
import { buffer } from 'node:stream/consumers'
import { gunzipSync } from 'node:zlib'
import * as assert from 'uvu/assert'
import type { Session } from '../../bin/cli/client/session.ts'
import { findNamedImage } from '../../bin/cli/images/docker.ts'
import { withDockerSource } from '../../bin/cli/images/docker-source.ts'
import type { ImageSource } from '../../bin/cli/images/source.ts'
import { computeDigest } from '../../lib/domain/images/archive.ts'
import { runOrThrow } from '../../lib/os/command.ts'
import { USER_DOCKER_REQUIREMENTS } from '../support/compose/compose.ts'
import { BUSYBOX, type Dockerd, type DockerdOptions, startDockerd } from '../support/pods/dockerd.ts'
import { suiteOf } from '../support/requirements.ts'

const REFERENCES = ['flotilla.invalid/shop/web:1', 'flotilla.invalid/shop/worker:1']

/** The caller must have its own network namespace. */
export function runDockerSourceSuite(options: DockerdOptions = {}): void {
  for (const network of ['shared', 'own'] as const) {
    const test = suiteOf(`the user's Docker, with ${network} loopback`, { needs: USER_DOCKER_REQUIREMENTS })
    let dockerd: Dockerd
    test.before(async () => {
      dockerd = await startDockerd({ ...options, network })
      Object.assign(process.env, { DOCKER_HOST: `unix://${dockerd.socket}`, DOCKER_CONTEXT: '' })
    })
    test.after(async () => await dockerd?.[Symbol.asyncDispose]())

    test('concurrent commands read the same image, and save it only if Docker cannot push', async () => {
      const { signal } = new AbortController()
      await readBusybox(signal, expectContent)
      const saves = await docker('events', '--since=1', `--until=${new Date().toISOString()}`, '--filter=event=save')
      assert.is(saves !== '', network === 'own')
      await Promise.all([readBusybox(signal, expectContent), readBusybox(signal, expectContent)])
      assert.is(await listTags(), BUSYBOX)
    })

    test('an interrupted command leaves no tag', async () => {
      const interrupt = new AbortController()
      const reading = readBusybox(interrupt.signal, async () => {
        interrupt.abort()
        interrupt.signal.throwIfAborted()
      })
      assert.match(await reading.then(() => 'finished', String), 'AbortError')
      assert.is(await listTags(), BUSYBOX)
    })
    test.run()
  }
}

async function readBusybox(signal: AbortSignal, work: (source: ImageSource) => Promise<void>): Promise<void> {
  const { local } = await findNamedImage(BUSYBOX, signal)
  const images = REFERENCES.map((reference) => ({ reference, local }))
  await withDockerSource({ io: { env: process.env }, signal } as Session, images, undefined, work)
}

async function expectContent({ builds, readLayers }: ImageSource): Promise<void> {
  assert.equal(builds.flatMap(({ references }) => references).toSorted(), REFERENCES)
  for (const { id, config } of builds) assert.is(computeDigest(config), id)
  const layers = await readLayers(builds.flatMap(({ diffIds }) => diffIds))
  assert.is(layers.size, 1)
  for (const [diffId, layer] of layers) assert.is(computeDigest(gunzipSync(await buffer(layer.read()))), diffId)
}

function listTags(): Promise<string> {
  return docker('images', '--format={{.Repository}}:{{.Tag}}')
}

async function docker(...args: string[]): Promise<string> {
  return (await runOrThrow('docker', args, { env: process.env, timeoutMs: 60_000 })).trim()
}
