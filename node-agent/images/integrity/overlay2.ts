/** The layers of Docker's overlay2 driver. Docker syncs the layer database, but nothing under overlay2/. */
import { createReadStream } from 'node:fs'
import { join, posix } from 'node:path'
import { pipeline } from 'node:stream'
import { createGunzip } from 'node:zlib'
import { readTextIfExists } from '../../../lib/os/files.ts'
import { createCrc64 } from './crc64.ts'
import { type ExpectedFile, type Layer, type LayerStore, statIfExists, toHex } from './layer.ts'
import { quarantineRecords, readChainIds } from './overlay2-records.ts'

/** A line of tar-split.json.gz. Only a file with content has a size, and its payload is its checksum. */
interface TarSplitEntry {
  readonly name?: string
  readonly size?: number
  readonly payload: string
}

/** Reads Docker's files, because its API cannot inspect an image whose layers are damaged. */
export function openOverlay2Store(dataRoot: string): LayerStore {
  const database = join(dataRoot, 'image', 'overlay2')
  return {
    quarantineRecords: (listImageIds) => quarantineRecords(database, listImageIds),
    listLayers: async (localId) => {
      const layers: Layer[] = []
      for (const [position, chainId] of (await readChainIds(database, localId)).entries()) {
        const record = join(database, 'layerdb', 'sha256', toHex(chainId))
        const cacheId = await readTextIfExists(join(record, 'cache-id'))
        if (!cacheId) return []
        const home = join(dataRoot, 'overlay2', cacheId.trim())
        const index = join(record, 'tar-split.json.gz')
        layers.push({
          chainId,
          directory: join(home, 'diff'),
          index,
          readIndex: (signal) => readTarSplit(index, signal),
          createChecksum: createCrc64,
          checkMetadata: () => checkLinks(home, position > 0),
        })
      }
      return layers
    },
  }
}

/** `link` holds the layer's short name under overlay2/l, and `lower` those of the layers below it. */
async function checkLinks(home: string, hasParent: boolean): Promise<string | undefined> {
  const link = (await readTextIfExists(join(home, 'link'))) ?? ''
  const lower = hasParent ? ((await readTextIfExists(join(home, 'lower'))) ?? '').split(':') : []
  for (const name of [`l/${link}`, ...lower]) {
    const isValid = /^l\/\w+$/.test(name) && (await statIfExists(join(home, '..', name))) !== undefined
    if (!isValid) return 'a layer has lost its overlay2 links'
  }
  return undefined
}

async function readTarSplit(path: string, signal: AbortSignal): Promise<Map<string, ExpectedFile>> {
  const files = new Map<string, ExpectedFile>()
  const text = pipeline(createReadStream(path, { signal }), createGunzip(), () => {}).setEncoding('utf8')
  let partialLine = ''
  for await (const chunk of text as AsyncIterable<string>) {
    const lines = chunk.split('\n')
    lines[0] = partialLine + lines[0]
    partialLine = lines.pop() ?? ''
    for (const line of lines) {
      const { name, size, payload }: TarSplitEntry = JSON.parse(line)
      if (name && size) files.set(posix.resolve('/', name), { size, checksum: payload })
      // A later entry replaces an earlier one.
      else if (name) files.delete(posix.resolve('/', name))
    }
  }
  return files
}
