/** The layers of Docker's overlay2 driver. Docker syncs the layer database, but nothing under overlay2/. */
import { join } from 'node:path'
import { computeDigest } from '../../../lib/domain/images/archive.ts'
import { computeChainIds, readDiffIds } from '../../../lib/domain/images/layer-offer.ts'
import { readTextIfExists } from '../../../lib/os/files.ts'
import { createCrc64 } from './crc64.ts'
import { type Layer, type LayerArchive, type LayerStore, statIfExists, toHex } from './layer.ts'
import { quarantineRecords, readChainIds, readConfig } from './overlay2-records.ts'
import { assembleLayer, listExpectedFiles } from './tar-split.ts'

/** Reads Docker's files, because its API cannot inspect an image whose layers are damaged. */
export function openOverlay2Store(dataRoot: string): LayerStore {
  const database = join(dataRoot, 'image', 'overlay2')
  const locate = async (chainId: string): Promise<{ home: string; index: string } | undefined> => {
    const record = join(database, 'layerdb', 'sha256', toHex(chainId))
    const cacheId = await readTextIfExists(join(record, 'cache-id'))
    if (!cacheId) return undefined
    return { home: join(dataRoot, 'overlay2', cacheId.trim()), index: join(record, 'tar-split.json.gz') }
  }
  const openLayer = async (chainId: string, signal: AbortSignal): Promise<LayerArchive> => {
    const paths = await locate(chainId)
    if (paths === undefined) throw new Error(`the layer ${chainId} has been removed`)
    return assembleLayer(paths.index, join(paths.home, 'diff'), signal)
  }
  return {
    readImage: async (localId) => {
      const config = await readConfig(database, localId)
      if (config === undefined || computeDigest(config) !== localId) return undefined
      const diffIds = readDiffIds(config)
      const layers = computeChainIds(diffIds).map((chainId, position) => ({
        diffId: diffIds[position] ?? '',
        chainId,
        open: (signal: AbortSignal) => openLayer(chainId, signal),
      }))
      return { id: localId, config, layers }
    },
    quarantineRecords: (listImageIds) => quarantineRecords(database, listImageIds),
    listLayers: async (localId) => {
      const layers: Layer[] = []
      for (const [position, chainId] of (await readChainIds(database, localId)).entries()) {
        const paths = await locate(chainId)
        if (paths === undefined) return []
        const { home, index } = paths
        layers.push({
          chainId,
          directory: join(home, 'diff'),
          index,
          readIndex: (signal) => listExpectedFiles(index, signal),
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
