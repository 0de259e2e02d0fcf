/**
 * Moves aside the overlay2 records that Docker skipped at its start, which its API cannot remove. A skipped layer fails
 * each load with "file exists", and the configuration of its image makes a pull fetch nothing.
 */

import { existsSync } from 'node:fs'
import { mkdir, readFile, rename } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { computeChainIds, readDiffIds } from '../../../lib/domain/images/layer-offer.ts'
import { tryParseObject } from '../../../lib/encoding/json.ts'
import { listIfExists, readTextIfExists } from '../../../lib/os/files.ts'
import { ignoreErrno } from '../../../lib/util/errors.ts'
import { toHex } from './layer.ts'

const LAYERS = 'layerdb/sha256'
const CONFIGS = 'imagedb/content/sha256'
const QUARANTINE = 'flotilla-damaged'
const RECORD_NAME = /^[0-9a-f]{64}$/
const DIGEST = /^sha256:[0-9a-f]{64}$/

/** Lowest first. Empty if the image's configuration is absent or corrupt; Docker then overwrites it. */
export async function readChainIds(database: string, localId: string): Promise<string[]> {
  return computeChainIds(readDiffIds((await readConfig(database, localId)) ?? ''))
}

export function readConfig(database: string, localId: string): Promise<Buffer | undefined> {
  return readFile(join(database, CONFIGS, toHex(localId))).catch(ignoreErrno('ENOENT'))
}

/** Resolves with the former paths. The unpacked files stay, because a running container may have them mounted. */
export async function quarantineRecords(database: string, listImageIds: () => Promise<string[]>): Promise<string[]> {
  const unusable = await findUnusableRecords(database)
  if (unusable.size === 0) return []
  // Docker still uses a record that was damaged after its start.
  for (const localId of await listImageIds()) {
    unusable.delete(join(database, CONFIGS, toHex(localId)))
    for (const chainId of await readChainIds(database, localId)) unusable.delete(join(database, LAYERS, toHex(chainId)))
  }
  for (const path of unusable) {
    await mkdir(join(database, QUARANTINE), { recursive: true, mode: 0o700 })
    await rename(path, join(database, QUARANTINE, `${basename(path)}-${Date.now()}`)).catch(ignoreErrno('ENOENT'))
  }
  return [...unusable]
}

async function findUnusableRecords(database: string): Promise<Set<string>> {
  const isLoadable = createLayerCheck(database)
  const paths: string[] = []
  for (const name of await listRecords(join(database, CONFIGS))) {
    const top = (await readChainIds(database, name)).at(-1)
    if (top !== undefined && !(await isLoadable(toHex(top)))) paths.push(join(database, CONFIGS, name))
  }
  for (const name of await listRecords(join(database, LAYERS)))
    if (!(await isLoadable(name))) paths.push(join(database, LAYERS, name))
  // A record that Docker removed meanwhile has lost its files, too.
  return new Set(paths.filter((path) => existsSync(path)))
}

async function listRecords(directory: string): Promise<string[]> {
  return (await listIfExists(directory)).filter((name) => RECORD_NAME.test(name))
}

/** Docker loads a layer if it can parse its record and those below it. It creates a record atomically. */
function createLayerCheck(database: string): (name: string) => Promise<boolean> {
  const results = new Map<string, boolean>()
  const isLoadable = async (name: string): Promise<boolean> => {
    const known = results.get(name)
    if (known !== undefined) return known
    results.set(name, false)
    const read = async (file: string): Promise<string | undefined> =>
      (await readTextIfExists(join(database, LAYERS, name, file)))?.trim()
    const files = ['diff', 'size', 'cache-id', 'descriptor.json', 'parent']
    const [diff = '', size = '', cacheId = '', descriptor = '{}', parent] = await Promise.all(files.map(read))
    if (!DIGEST.test(diff) || !/^-?\d+$/.test(size) || cacheId === '' || !tryParseObject(descriptor)) return false
    if (parent !== undefined && !(DIGEST.test(parent) && (await isLoadable(toHex(parent))))) return false
    results.set(name, true)
    return true
  }
  return isLoadable
}
