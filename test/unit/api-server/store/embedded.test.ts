import { openEmbeddedStore } from '../../../../api-server/store/embedded/embedded.ts'
import type { Store } from '../../../../api-server/store/store.ts'
import { storeSuite } from '../../../suites/store-suite.ts'
import { inputCount } from '../../../support/inputs/input-counts.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const directories = new WeakMap<Store, string>()

async function openIn(dataDir: string, options = {}): Promise<Store> {
  const store = await openEmbeddedStore({ dataDir, ...options })
  directories.set(store, dataDir)
  return store
}

storeSuite({
  name: 'embedded',
  open: (options) => openIn(tempDir(), options),
  async reopen(store) {
    await store[Symbol.asyncDispose]()
    const directory = directories.get(store)
    if (directory === undefined) throw new Error('not a store of this file')
    return openIn(directory)
  },
  modelRuns: inputCount(100),
})
