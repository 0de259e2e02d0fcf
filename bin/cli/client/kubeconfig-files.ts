/** Reads and edits the files of a user's kubeconfig. */
import { constants } from 'node:fs'
import { access, readFile, realpath, rm, stat, writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { KubeConfig } from '@kubernetes/client-node'
import { waitFor } from '../../../lib/async/wait-for.ts'
import { type KubeconfigFile, loadKubeconfigFile } from '../../../lib/client/kubeconfig-file.ts'
import { decodeTextLeniently } from '../../../lib/encoding/text-encoding.ts'
import { writeDurable } from '../../../lib/os/durable-file.ts'
import { errorMessage } from '../../../lib/util/errors.ts'

const LOCK_TIMEOUT_MS = 1_000
const STALE_LOCK_MS = 60_000

/** Throws an error that names the file if it is unreadable. */
export function readKubeconfigFile(path: string): KubeconfigFile {
  try {
    return loadKubeconfigFile(path)
  } catch (cause) {
    throw new Error(`cannot read the kubeconfig ${path}: ${errorMessage(cause)}`, { cause })
  }
}

/** The first file that defines a name or the current context wins, as with kubectl. */
export function mergeKubeconfigs(files: readonly KubeconfigFile[]): KubeConfig {
  const merged = new KubeConfig()
  merged.loadFromOptions({
    clusters: files.flatMap(({ config }) => config.clusters),
    users: files.flatMap(({ config }) => config.users),
    contexts: files.flatMap(({ config }) => config.contexts),
    currentContext: files.find(({ config }) => config.currentContext)?.config.currentContext,
  })
  return merged
}

/** A file without write permission is left alone even by root. */
export async function isEditable(path: string): Promise<boolean> {
  try {
    const target = await realpath(path)
    await access(target, constants.W_OK)
    await access(dirname(target), constants.W_OK)
    const stats = await stat(target)
    return stats.isFile() && (stats.mode & constants.S_IWUSR) !== 0
  } catch {
    return false // missing, or not writable
  }
}

/** Replaces the content atomically, in UTF-8, and keeps symbolic links, the mode and the owner. `edit` must be pure. */
export async function editFile(path: string, edit: (text: string) => string): Promise<void> {
  const target = await realpath(path)
  const text = decodeTextLeniently(await readFile(target))
  if (edit(text) === text) return
  // `kubectl config` takes the same lock.
  const lock = `${target}.lock`
  await waitFor(() => tryCreateLock(lock), { timeoutMs: LOCK_TIMEOUT_MS, what: `lock ${lock}` })
  try {
    const { mode, uid, gid } = await stat(target)
    await writeDurable(target, edit(decodeTextLeniently(await readFile(target))), mode & 0o777, { uid, gid })
  } finally {
    await rm(lock, { force: true })
  }
}

async function tryCreateLock(path: string): Promise<true | undefined> {
  try {
    await writeFile(path, '', { flag: 'wx' })
    return true
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error
    const held = await stat(path).catch(() => undefined)
    if (held && Date.now() - held.mtimeMs > STALE_LOCK_MS) await rm(path, { force: true })
    return undefined
  }
}
