/** Reads a tree in a separate process. */
// biome-ignore lint/style/noRestrictedImports: streams a listing of any size
import { spawn } from 'node:child_process'
import { decodeListing } from './listing.ts'
import type { ManifestEntry, ManifestOptions } from './manifest.ts'

/** Only for a disk that hangs: reading a large volume can take hours. */
const TIMEOUT_MS = 86_400_000

/** Yields batches of entries, in the order of `comparePaths`. The tree must not change meanwhile. */
export async function* buildManifest(
  root: string,
  options: ManifestOptions,
  signal: AbortSignal,
): AsyncGenerator<ManifestEntry[]> {
  const { PROGRAM_PATH } = await import('./manifest-program.ts')
  const args = [...process.execArgv, PROGRAM_PATH, root, JSON.stringify(options)]
  const child = spawn(process.execPath, args, { signal, timeout: TIMEOUT_MS, stdio: ['ignore', 'pipe', 'inherit'] })
  child.on('error', (error) => child.stdout.destroy(error))
  try {
    yield* decodeListing<ManifestEntry>(child.stdout)
  } finally {
    child.kill()
  }
}
