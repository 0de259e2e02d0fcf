/**
 * Finds the writable layer of a container. Containers of one image have the same lower layers, so the upper directory
 * of one can replace that of another before its start, with its deletions and without a copy.
 */
import { runOrThrow } from '../../../lib/os/command.ts'
import { type StorageInfo, SYSTEM_CONTAINERD, usesContainerdStore } from '../docker-directories.ts'
import { call, type Engine } from '../engine.ts'

const CTR_TIMEOUT_MS = 30_000
const UPPER_OPTION = 'upperdir='

const storages = new WeakMap<Engine['docker'], StorageInfo>()

/** Requested once per connection to Docker. */
export async function readStorage({ docker }: Engine): Promise<StorageInfo> {
  const storage = storages.get(docker) ?? (await call<StorageInfo>(() => docker.info()))
  storages.set(docker, storage)
  return storage
}

/** Rejects if the storage driver has no such directory. */
export async function findWritableLayer(engine: Engine, id: string): Promise<string> {
  const storage = await readStorage(engine)
  const directory = usesContainerdStore(storage)
    ? await findSnapshot(storage, id)
    : await findUpperDirectory(engine, id)
  if (directory) return directory
  throw new Error(`Docker's storage driver ${storage.Driver} is not supported; use overlay2 or overlayfs`)
}

async function findUpperDirectory({ docker }: Engine, id: string): Promise<string | undefined> {
  const { GraphDriver } = await call(() => docker.getContainer(id).inspect())
  return (GraphDriver?.Data as { readonly UpperDir?: string } | null | undefined)?.UpperDir
}

/** `ctr` only prints the mount command. */
async function findSnapshot({ Driver = '', Containerd }: StorageInfo, id: string): Promise<string | undefined> {
  const address = Containerd?.Address ?? SYSTEM_CONTAINERD.socket
  const namespace = Containerd?.Namespaces?.Containers ?? 'moby'
  const args = ['--address', address, '--namespace', namespace, 'snapshots', '--snapshotter', Driver, 'mounts', '/', id]
  const output = await runOrThrow('ctr', args, { timeoutMs: CTR_TIMEOUT_MS })
  const option = output.split(',').find((each) => each.includes(UPPER_OPTION))
  return option?.slice(option.indexOf(UPPER_OPTION) + UPPER_OPTION.length)
}
