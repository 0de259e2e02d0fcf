/** Opens a store for a backup without its server. */

import { readEmbeddedStore } from '../../store/embedded/embedded.ts'
import { openExistingEtcdStore } from '../../store/etcd/etcd.ts'
import type { SnapshotContent, SnapshotSource } from '../../store/store.ts'
import { type CaKeyLocation, readStoreContent } from './keys.ts'
import { type EtcdConnection, type MemberOptions, startEtcdCopy } from './managed-etcd.ts'

export interface Source {
  readonly content: SnapshotContent
  /** A description for messages, such as "the server at https://…". */
  readonly from: string
  /** Read from the files in the data directory. */
  readonly isInDataDir?: boolean
  close(): Promise<void>
}

interface ReadOptions extends CaKeyLocation {
  readonly signal: AbortSignal
}

export async function openEmbeddedSource(
  dataDir: string,
  onNotice: (message: string) => void,
  options: ReadOptions,
): Promise<Source> {
  const store = await readEmbeddedStore(dataDir, onNotice)
  const source = await readStore(store, `the files in ${dataDir}`, options)
  return { ...source, isInDataDir: true }
}

/** Reads a copy of the member, which is created at `fallbackPath` if it does not fit into the data directory. */
export async function openManagedEtcdSource(
  member: MemberOptions,
  fallbackPath: string,
  options: ReadOptions,
): Promise<Source> {
  const copy = await startEtcdCopy(member, fallbackPath, options.signal)
  try {
    const store = await openExistingEtcdStore(copy.etcd)
    const source = await readStore(store, `the etcd in ${member.dataDir}`, options)
    return { ...source, isInDataDir: true, close: () => source.close().finally(() => copy.stop()) }
  } catch (error) {
    await copy.stop()
    throw error
  }
}

export async function openEtcdSource(etcd: EtcdConnection, options: ReadOptions): Promise<Source> {
  const store = await openExistingEtcdStore(etcd)
  return readStore(store, `the etcd at ${etcd.endpoints.join(', ')}`, options)
}

/** Takes ownership of `store`. */
async function readStore(store: SnapshotSource, from: string, options: ReadOptions): Promise<Source> {
  const close = async (): Promise<void> => store[Symbol.asyncDispose]()
  try {
    return { content: await readStoreContent(store, options, options.signal), from, close }
  } catch (error) {
    await close()
    throw error
  }
}
