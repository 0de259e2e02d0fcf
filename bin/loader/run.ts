/** Evaluates each module of the program when one of its exports is first used; see docs/design/memory.md. */
import { channel } from 'node:diagnostics_channel'
import { createRequire } from 'node:module'
import { pathToFileURL } from 'node:url'
import { Script } from 'node:vm'
import { inflateRawSync } from 'node:zlib'
import { openCodeCache } from './code-cache.ts'
import { type ModuleId, openModuleFile } from './module-file.ts'

/** Returns an export by its number, which the build assigns. */
type Exports = (exportNumber: number) => unknown
type Link = (id: ModuleId, exportNumber: number) => unknown

const ENTRY_POINT = 0
/** Receives the path and the size of each module that is evaluated. */
const LOADS = channel('flotilla:module')

export function runProgram(directory: string): void {
  openProgram(directory)(ENTRY_POINT, 0)
}

/** Returns the function with which modules read each other's exports. */
export function openProgram(directory: string): Link {
  const modules = openModuleFile(directory)
  const require = createRequire(modules.path)
  const evaluated = new Map<ModuleId, Exports>()
  const retained = new Map<ModuleId, Buffer>()
  let cache = openCodeCache(modules)

  const importMetaOf = (name: string): Pick<ImportMeta, 'dirname' | 'filename' | 'url'> => {
    const filename = `${directory}/${name}`
    return { dirname: directory, filename, url: pathToFileURL(filename).href }
  }

  /** A daemon must not need the disk to report that it hangs. */
  const retainReachable = (daemon: ModuleId): void => {
    for (const id of modules.reachable[daemon] ?? [])
      if (!evaluated.has(id) && !retained.has(id)) retained.set(id, modules.readCompressed(id))
  }

  const compile = (id: ModuleId): Script => {
    const filename = modules.paths[id] ?? ''
    const compressed = retained.get(id)
    const source = compressed ? inflateRawSync(compressed) : modules.readSource(id)
    LOADS.publish({ path: filename, bytes: source.length })
    if (compressed) return new Script(source.toString(), { filename })
    const script = new Script(source.toString(), { filename, cachedData: cache?.(id, source) })
    if (id === ENTRY_POINT && script.cachedDataRejected !== false && process.env.FLOTILLA_DEBUG)
      process.stderr.write(`flotilla: ${modules.path} has no valid code cache for this Node.js\n`)
    // A flag of V8 differs, so it would reject the other modules' code too.
    if (script.cachedDataRejected) cache = undefined
    return script
  }

  const evaluate = (id: ModuleId): Exports => {
    retainReachable(id)
    const exports: Exports = compile(id).runInThisContext()(link, require, importMetaOf)
    evaluated.set(id, exports)
    retained.delete(id)
    return exports
  }

  const link: Link = (id, exportNumber) => (evaluated.get(id) ?? evaluate(id))(exportNumber)
  return link
}
