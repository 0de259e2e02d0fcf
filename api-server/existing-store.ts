/** Detects the store in a data directory without loading a backend. */
import { existsSync } from 'node:fs'
import { storeDirectory } from './store/embedded/directories.ts'

export function hasEmbeddedStore(dataDir: string): boolean {
  return existsSync(storeDirectory(dataDir))
}
