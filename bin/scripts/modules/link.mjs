/** Links the modules of the program into the text of dist/modules.js, which bin/loader/module-file.ts reads. */
import { isBuiltin } from 'node:module'
import { basename, dirname, join } from 'node:path'
import { deflateRawSync } from 'node:zlib'
import { compileJson, compilePackages, compileSource, isPackage, packagePath, RARELY_USED } from './compile.mjs'
import { NAMESPACE, parseModule } from './parse.mjs'
import { rewriteModule } from './rewrite.mjs'

const ENTRY_POINT = 'bin/main.ts'

/** The loader keeps everything that these can reach in memory. */
const DAEMONS = [
  'bin/daemons/agent.ts',
  'bin/daemons/controllers.ts',
  'bin/daemons/dns.ts',
  'bin/daemons/heap.ts',
  'bin/daemons/server.ts',
  'bin/up/up.ts',
]

/** Modules that also run as programs, so they have a file of their own in dist/. */
export const PROGRAMS = ['node-agent/volume-transfers/copy/manifest-program.ts']

const INDEX_LENGTH_DIGITS = 8

export async function linkProgram(root) {
  const source = await compileSource(root)
  const modules = new Map()
  const packages = new Set(RARELY_USED)
  const readSource = (path) => (path.endsWith('.json') ? compileJson(join(root, path)) : source.get(path))
  addModules(modules, [ENTRY_POINT], readSource, packages)
  const { code, notices, inputs } = await compilePackages(root, [...packages].toSorted())
  addModules(modules, [...packages].map(packagePath), (path) => code.get(path), new Set())
  return { text: formatFile(modules), notices, inputs }
}

/** Parses `paths` and the files that they import. Collects the specifiers of imported packages. */
function addModules(modules, paths, read, packages) {
  const queue = new Set(paths)
  for (const path of queue) {
    const module = parseFile(path, read(path))
    modules.set(path, { ...module, path, id: modules.size, exported: [], dependencies: new Set() })
    const uses = [...module.requests, ...module.dynamicImports].flatMap(({ specifier }) => specifier ?? [])
    for (const specifier of [...uses, ...module.reexports]) {
      if (isPackage(specifier)) packages.add(specifier)
      else if (!isBuiltin(specifier)) queue.add(join(dirname(path), specifier))
    }
  }
}

function parseFile(path, code) {
  if (code === undefined) throw new Error(`${path} is imported, but is not a module of the program`)
  try {
    return parseModule(code)
  } catch (cause) {
    throw new Error(`cannot link ${path}: ${cause.message}`, { cause })
  }
}

function findModule(modules, importer, specifier) {
  return modules.get(isPackage(specifier) ? packagePath(specifier) : join(dirname(importer.path), specifier))
}

function listExports(modules, module) {
  const inherited = module.reexports.flatMap((from) => listExports(modules, findModule(modules, module, from)))
  return [...new Set([...module.exports.keys(), ...inherited])]
}

/** The specifier of the `export *` that provides a name. */
function findReexport(modules, module, name) {
  const provides = (specifier) => listExports(modules, findModule(modules, module, specifier)).includes(name)
  const specifier = module.reexports.find(provides)
  if (specifier === undefined) throw new Error(`${module.path} does not export "${name}"`)
  return specifier
}

/**
 * The expression with which `user` reads a name that `importer` imports. Follows re-exports, so that an index is not
 * loaded for them. Without a name, the expression only evaluates the module.
 */
function formatImport(modules, user, { importer, specifier, name }) {
  const isWhole = name === undefined || name === NAMESPACE
  if (isBuiltin(specifier)) return `require("${specifier}")${isWhole || name === 'default' ? '' : `.${name}`}`
  const target = findModule(modules, importer, specifier)
  if (isPackage(specifier)) return `${formatLink(user, target, 'default')}${isWhole ? '' : `.${name}`}`
  if (isWhole) return formatLink(user, target, name)
  const origin = target.exports.has(name)
    ? target.imports.get(target.exports.get(name))
    : { specifier: findReexport(modules, target, name), name }
  return origin ? formatImport(modules, user, { importer: target, ...origin }) : formatLink(user, target, name)
}

function formatLink(user, target, name) {
  user.dependencies.add(target.id)
  if (name === undefined) return `$$(${target.id})`
  if (!target.exported.includes(name)) target.exported.push(name)
  return `$$(${target.id},${target.exported.indexOf(name)})`
}

function createLinks(modules, module) {
  const formatValue = (specifier, name) => formatImport(modules, module, { importer: module, specifier, name })
  // A package may depend on the side effects of its own chunks.
  const isChunk = (specifier) => module.path.startsWith('packages/') && specifier.startsWith('.')
  const eager = module.requests.filter(({ specifier, isBare }) => isBare || isChunk(specifier))
  const file = PROGRAMS.includes(module.path) ? `${basename(module.path, '.ts')}.js` : 'modules.js'
  return {
    formatValue,
    eager: eager.map(({ specifier }) => specifier),
    importMeta: `$$$("${file}")`,
    exported: module.exported,
    listAllExports: () => listExports(modules, module),
    reexportOf: (name) => formatValue(findReexport(modules, module, name), name),
  }
}

/** A module exports only the names that others ask for, so it is written again if it was asked for more. */
function rewriteAll(modules) {
  const written = new Map()
  const isCurrent = (module) => written.get(module)?.exportCount === module.exported.length
  for (let pending = [...modules.values()]; pending.length > 0; ) {
    for (const module of pending) {
      const exportCount = module.exported.length
      written.set(module, { exportCount, text: rewriteModule(module, createLinks(modules, module)) })
    }
    pending = [...modules.values()].filter((module) => !isCurrent(module))
  }
  return [...modules.values()].map((module) => written.get(module).text)
}

/** Does not follow the imports of the modules in `boundary`. */
function findReachable(modules, path, boundary = []) {
  const all = [...modules.values()]
  const reachable = new Set([modules.get(path).id])
  for (const id of reachable) {
    if (boundary.includes(all[id].path)) continue
    for (const dependency of all[id].dependencies) reachable.add(dependency)
  }
  return [...reachable]
}

function listOffsets(parts, start) {
  const offsets = [start]
  for (const part of parts) offsets.push(offsets.at(-1) + Buffer.byteLength(part))
  return offsets
}

function formatFile(modules) {
  const sources = rewriteAll(modules)
  const reachable = Object.fromEntries(DAEMONS.map((path) => [modules.get(path).id, findReachable(modules, path)]))
  const retained = new Set(Object.values(reachable).flat())
  const ofCommands = new Set(findReachable(modules, ENTRY_POINT, DAEMONS))
  const daemonOnly = [...retained].filter((id) => !ofCommands.has(id))
  const compressed = sources.map((source, id) => (retained.has(id) ? deflateRawSync(source).toString('base64') : ''))
  const sourceOffsets = listOffsets(sources, 0)
  const compressedOffsets = listOffsets(compressed, sourceOffsets.at(-1) + '//'.length)
  const paths = [...modules.keys()]
  const index = `${JSON.stringify({ paths, sourceOffsets, compressedOffsets, reachable, daemonOnly })}\n`
  const length = String(Buffer.byteLength(index)).padStart(INDEX_LENGTH_DIGITS, '0')
  return `//${length}${index}${sources.join('')}//${compressed.join('')}\n`
}
