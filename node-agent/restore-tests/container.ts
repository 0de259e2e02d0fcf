/** Runs a restore test's command in a container. Its pod is not in the API, so no Service or workload can select it. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { ContainerCreateOptions } from 'dockerode'
import { LABEL, RESTORE_TEST_LABEL } from '../../crds/keys/containers.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { KILL_FIRST } from '../../lib/os/background.ts'
import { BACKGROUND_SLICE, POD_SLICE } from '../../lib/os/slices.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { type ContentsOptions, createPodContents } from '../pods/contents.ts'
import { call, type Engine, openEngine } from '../pods/engine.ts'
import { ensureImage, ensureIntactSandboxImage, type ImageSources } from '../pods/images.ts'
import { hasExited } from '../pods/observed-pod.ts'
import { refuseRoot } from '../pods/run-as-user.ts'
import type { ClaimedVolumes } from '../pods/volumes/claimed.ts'
import { statIfExists } from '../pods/volumes/host-path.ts'
import { createVolumes } from '../pods/volumes/index.ts'
import type { CommandOutcome, Copies, Scratch } from './scratch.ts'

export type ContainerHost = Pick<
  ContentsOptions,
  'isConfined' | 'client' | 'network' | 'services' | 'allowedUnsafeSysctls' | 'log'
> &
  Pick<ImageSources, 'loadedImages'>

interface ContainerRequest {
  readonly engine: Engine
  readonly pod: Readonly<Pod>
  readonly scratch: Scratch
  readonly copies: Copies
  /** Must abort when the test is over, which stops the watches of the pod's ConfigMaps and Secrets. */
  readonly signal: AbortSignal
}

/** Exists in the scratch directory if Docker may have something to remove. */
const MARKER = 'uses-docker'
const LOOPBACK = '127.0.0.1'
const POLL_MS = 500
const OUTPUT_LINES = 100

/** Resolves with the container's ID. */
export async function startContainer(request: ContainerRequest, host: ContainerHost): Promise<string> {
  const { engine, pod, scratch, copies, signal } = request
  const [container] = pod.spec.containers
  if (container === undefined) throw new Error('status.pod has no container')
  await writeFile(join(scratch.directory, MARKER), '', { flush: true })
  const ignore = (): void => {}
  const podContents = createPodContents({
    ...host,
    engine,
    dataDir: scratch.directory,
    claimed: claimCopies(copies),
    address: () => LOOPBACK,
    events: { record: ignore },
    onChange: ignore,
    signal,
  })
  podContents.sync([pod])
  const { sandboxes } = podContents
  const start = async (options: ContainerCreateOptions): Promise<string> => {
    signal.throwIfAborted()
    const id = await engine.create(toTestContainer(options, scratch))
    await engine.start(id)
    return id
  }

  const logins = await podContents.loginsFor(pod, container.image ?? '')
  const { namespace } = pod.metadata
  const callbacks = { namespace, loadedImages: host.loadedImages, onPulled: ignore, recordEvent: ignore }
  const image = await ensureImage(engine, container, logins, callbacks, signal)
  refuseRoot(pod, container, image.user)
  await ensureIntactSandboxImage(engine, host, 'now')
  // Docker gives no network to a sandbox that has an address, and this one is never connected to the pod network.
  const sandboxId = await start(await sandboxes.sandboxOptions(pod, 0, async () => `${LOOPBACK}/8`))
  const sandbox = await engine.inspect(sandboxId)
  if (sandbox === undefined) throw new Error('the sandbox of the test was removed; run the test again')
  const { environment, mounts, mountImageVolumes } = await podContents.resolve(pod, container, sandbox)
  const imageMounts = await mountImageVolumes(image, true, [])
  const contents = { environment, mounts: [...mounts, ...imageMounts, ...(await sandboxes.dns.mounts(pod, container))] }
  await sandboxes.dns.write(pod, sandbox)
  return start(
    await sandboxes.containerOptions({
      pod,
      container,
      attempt: 0,
      sandboxId,
      contents,
      imageUser: image.user,
      pinnedId: image.pinnedId,
    }),
  )
}

/** Resolves when the container exits or `signal` aborts. */
export async function waitForContainer(engine: Engine, id: string, signal: AbortSignal): Promise<CommandOutcome> {
  while (await sleep(systemClock, POLL_MS, signal)) {
    const container = await engine.inspect(id)
    if (container === undefined) throw new Error('the container of the test was removed; run the test again')
    if (!hasExited(container)) continue
    const note = container.isOutOfMemory ? '\n(killed for lack of memory)' : ''
    return { exitCode: container.exitCode, output: (await engine.output(id, OUTPUT_LINES)) + note }
  }
  await engine.stop(id, 0)
  return { exitCode: undefined, output: await engine.output(id, OUTPUT_LINES) }
}

export async function removeContainers({ uid, directory }: Scratch, dockerSocket: string | undefined): Promise<void> {
  if (!(await statIfExists(join(directory, MARKER)))) return
  const engine = await openEngine(dockerSocket)
  const filters = JSON.stringify({ label: [`${RESTORE_TEST_LABEL}=${uid}`] })
  for (const { Id } of await call(() => engine.docker.listContainers({ all: true, filters }))) await engine.remove(Id)
  await call(() => createVolumes(engine, directory, claimCopies(new Map())).forget(uid))
}

/** The pod reconciler would remove a container with an unknown pod's uid. If memory runs out, the test is killed first. */
function toTestContainer(options: ContainerCreateOptions, { uid }: Scratch): ContainerCreateOptions {
  const { [LABEL.uid]: _podUid, ...labels } = options.Labels ?? {}
  // Any other parent has the pod's own limits, or belongs to Docker's cgroupfs driver, which cannot use a slice.
  const isInPodSlice = options.HostConfig?.CgroupParent === POD_SLICE
  return {
    ...options,
    Labels: { ...labels, [RESTORE_TEST_LABEL]: uid },
    HostConfig: {
      ...options.HostConfig,
      ...(isInPodSlice && { CgroupParent: BACKGROUND_SLICE }),
      OomScoreAdj: KILL_FIRST,
    },
  }
}

function claimCopies(copies: Copies): ClaimedVolumes {
  return {
    sync: () => {},
    release: () => {},
    requireDisk: async () => {},
    acquire: async (_pod, claimName) => {
      const [copy] = copies.get(claimName) ?? []
      if (copy === undefined) throw new Error(`the backup does not include the claim ${claimName}`)
      return { path: copy.restored, supportsFsGroup: true, origin: 'transferred' }
    },
  }
}
