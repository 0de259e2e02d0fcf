/**
 * The namespaces of the local pods that resolve names without a search domain, by their address. The agent writes one
 * file for each such pod before its first container starts, and the DNS server follows them.
 */
import { type FSWatcher, watch } from 'node:fs'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { createLoop } from '../../lib/controller/loop.ts'
import { listIfExists, readTextOrEmpty } from '../../lib/os/files.ts'

/** A fallback for missed file system events. */
const READ_EVERY_MS = 600_000
const RETRY_MS = 1_000

function clientsDirectory(dataDir: string): string {
  return join(dataDir, 'agent', 'names-clients')
}

/** Call it for every pod that gets an address. Without a namespace, it removes the entry of the previous holder. */
export async function setClientNamespace(
  dataDir: string,
  address: string,
  namespace: string | undefined,
): Promise<void> {
  const file = join(clientsDirectory(dataDir), address)
  if (namespace === undefined) {
    await rm(file, { force: true })
    return
  }
  await mkdir(clientsDirectory(dataDir), { recursive: true, mode: 0o700 })
  await writeFile(file, namespace)
}

/** Keeps `namespaces` up to date until `signal` fires. A change reads only its own file. Errors are retried. */
export async function followClientNamespaces(
  dataDir: string,
  namespaces: Map<string, string>,
  onError: (error: unknown) => void,
  signal: AbortSignal,
): Promise<void> {
  const directory = clientsDirectory(dataDir)
  const read = (address: string): void => {
    const namespace = readTextOrEmpty(join(directory, address))
    if (namespace === '') namespaces.delete(address)
    else namespaces.set(address, namespace)
  }
  const loop = createLoop()
  let watcher: FSWatcher | undefined
  const sync = async (): Promise<Result> => {
    await mkdir(directory, { recursive: true, mode: 0o700 })
    watcher?.close()
    watcher = watch(directory, (_, address) => (address ? read(address) : loop.wake())).on('error', loop.wake)
    for (const address of new Set([...namespaces.keys(), ...(await listIfExists(directory))])) read(address)
    return DONE
  }
  await loop.run({ sync, resyncMs: READ_EVERY_MS, retry: { delayMs: RETRY_MS, onError } }, signal)
  watcher?.close()
}
