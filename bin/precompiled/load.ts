/** Runs a bundle from its V8 code cache. Only the build writes caches, so they are as trustworthy as the program. */

// An `import` would evaluate every lazy export of these modules.
const { readFileSync, writeFileSync } = process.getBuiltinModule('fs')
const { Script } = process.getBuiltinModule('vm')

const CHECKSUM_BYTES = 4

/** Compiles the source if the cache is missing or damaged, or belongs to another source or another Node.js. */
export function runBundle(directory: string, name: string): void {
  const filename = bundlePath(directory, name)
  const source = readFileSync(filename)
  const script = new Script(source.toString(), { filename, cachedData: readCache(filename, source) })
  if (process.env.FLOTILLA_DEBUG && script.cachedDataRejected !== false)
    process.stderr.write(`flotilla: ${filename} has no valid code cache for this Node.js\n`)
  script.runInThisContext()(process.getBuiltinModule('module').createRequire(filename), directory)
}

/** Compiles every function of the bundle, without running it. */
export function writeCache(directory: string, name: string): void {
  const { setFlagsFromString } = process.getBuiltinModule('v8')
  const filename = bundlePath(directory, name)
  const source = readFileSync(filename)
  setFlagsFromString('--no-lazy')
  // Stack traces show this name, and the package is built in a temporary directory.
  const script = new Script(source.toString(), { filename: bundlePath('dist', name) })
  setFlagsFromString('--lazy')
  const bytecode = script.createCachedData()
  writeFileSync(cachePath(filename), Buffer.concat([checksumOf(source, bytecode), bytecode]))
}

function readCache(filename: string, source: Buffer): Buffer | undefined {
  try {
    const cache = readFileSync(cachePath(filename))
    const bytecode = cache.subarray(CHECKSUM_BYTES)
    return checksumOf(source, bytecode).equals(cache.subarray(0, CHECKSUM_BYTES)) ? bytecode : undefined
  } catch {
    return undefined // the cache is optional
  }
}

function bundlePath(directory: string, name: string): string {
  return `${directory}/precompiled-${name}.js`
}

function cachePath(filename: string): string {
  return `${filename}.${process.version}-${process.arch}.cache`
}

/** V8 checks its own version and flags, but only the length of the source, and not the bytecode. */
function checksumOf(source: Buffer, bytecode: Buffer): Buffer {
  const { crc32 } = process.getBuiltinModule('zlib')
  const checksum = Buffer.alloc(CHECKSUM_BYTES)
  checksum.writeUInt32BE(crc32(bytecode, crc32(source)))
  return checksum
}
