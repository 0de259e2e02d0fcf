/**
 * `embed-node.mjs NODE ARCH DIR`: copies a Node.js into DIR without running it, with its private shared libraries,
 * libatomic if it needs that, and their licenses. Prints the Debian package that it needs, if any. Warns if it is not a
 * maintained LTS release.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, realpathSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
// biome-ignore lint/correctness/useImportExtensions: the rule expects the extension of the declaration file
import { findSupportProblem } from '../../lib/os/node-support.mjs'
import { isElfFor, neededLibraries, searchPrivateLibraries } from './elf.mjs'

const TRIPLETS = { amd64: 'x86_64-linux-gnu', arm64: 'aarch64-linux-gnu' }
const LIBATOMIC = 'libatomic.so.1'

/** Libraries that were installed with this Node.js, as conda does. The official builds have none. */
function privateLibraries(node, prefix) {
  const files = new Set([node])
  for (const file of prefix.endsWith('/usr') ? [] : files)
    for (const name of neededLibraries(file))
      if (existsSync(join(prefix, 'lib', name))) files.add(join(prefix, 'lib', name))
  return [...files].slice(1)
}

/**
 * conda writes its installation directory into OpenSSL, which loads configuration and modules from there. On another host
 * any user might be able to create that directory, so it is replaced with one that only root can write.
 */
function withoutPrefix(bytes, prefix) {
  for (let at = bytes.indexOf(prefix); at >= 0; at = bytes.indexOf(prefix, at + 1)) {
    const end = bytes.indexOf(0, at)
    const text = bytes.toString('latin1', at, end).replaceAll(prefix, '/usr')
    bytes.fill(0, at, end).write(text, at, end - at, 'latin1')
  }
  return bytes
}

function condaLicenses(prefix) {
  const records = join(prefix, 'conda-meta')
  return readdirSync(records)
    .filter((name) => name.endsWith('.json'))
    .map((name) => JSON.parse(readFileSync(join(records, name), 'utf8')))
    .flatMap(({ name, license, extracted_package_dir: unpacked = '' }) => {
      const directory = join(unpacked, 'info/licenses')
      const entries = existsSync(directory) ? readdirSync(directory, { recursive: true, withFileTypes: true }) : []
      const texts = entries.filter((entry) => entry.isFile()).map((entry) => join(entry.parentPath, entry.name))
      return [`== ${name} (${license})`, ...texts.map((path) => readFileSync(path, 'utf8'))]
    })
    .join('\n\n')
}

function licenses(prefix) {
  if (existsSync(join(prefix, 'conda-meta'))) return condaLicenses(prefix)
  const candidates = ['LICENSE', 'share/doc/nodejs/LICENSE', 'share/doc/nodejs/copyright'].map((path) =>
    join(prefix, path),
  )
  const file = [process.env.NODE_LICENSE ?? '', ...candidates].find(existsSync)
  if (!file) throw new Error(`cannot find the license of Node.js below ${prefix}; set NODE_LICENSE=FILE`)
  return readFileSync(file, 'utf8')
}

/** Debian's executable only loads libnode, so the package depends on that instead of embedding it. */
function checkRuntime(node, arch, libraries) {
  const abi = Number(/libnode\.so\.(\d+)/.exec(neededLibraries(node).join())?.[1])
  const texts = [node, ...libraries].map((file) => readFileSync(file, 'latin1'))
  const [version = '0'] = texts.flatMap((text) => /node\.js\/v([\d.]+)/.exec(text)?.[1] ?? [])
  // Flotilla OS unpacks the amd64 package without its dependencies.
  if (libraries.length === 0 && abi >= 115 && arch !== 'amd64') return console.log(`libnode${abi} (>= 20.19.2)`)
  if (version.localeCompare('20.19.2', 'en', { numeric: true }) < 0)
    throw new Error(`${node} is not a self-contained Node.js 20.19.2 or newer; use one from nodejs.org or conda-forge`)
  const problem = findSupportProblem(version, new Date())
  if (problem)
    console.error(
      `warning: Node.js v${version} ${problem}; embed a maintained LTS release: npm run package -- --node PATH`,
    )
}

function addLibrary(target, name, content) {
  mkdirSync(join(target, 'lib'), { recursive: true })
  writeFileSync(join(target, 'lib', name), content)
}

/**
 * Copies this host's libatomic, which the official builds need from version 25 and a minimal Debian lacks. It cannot be
 * a dependency, because `flotilla upgrade` downloads none.
 */
function addLibatomic(target, arch) {
  const native = { name: 'libatomic1', path: `/usr/lib/${TRIPLETS[arch]}/${LIBATOMIC}` }
  const cross = { name: `libatomic1-${arch}-cross`, path: `/usr/${TRIPLETS[arch]}/lib/${LIBATOMIC}` }
  const installed = [native, cross].find(({ path }) => existsSync(path))
  if (installed === undefined) {
    const hostArch = process.arch === 'x64' ? 'amd64' : process.arch
    const { name } = arch === hostArch ? native : cross
    throw new Error(
      `this Node.js needs ${LIBATOMIC} for ${arch}, which the package must include; run "apt install ${name}"`,
    )
  }
  addLibrary(target, LIBATOMIC, readFileSync(installed.path))
  writeFileSync(join(target, 'licences/libatomic.txt'), readFileSync(`/usr/share/doc/${installed.name}/copyright`))
}

function embed(path, arch, target) {
  if (!existsSync(path)) throw new Error(`${path} does not exist; pass the path of a node executable with --node`)
  const node = realpathSync(path)
  const prefix = dirname(dirname(node))
  const elf = readFileSync(node)
  if (!isElfFor(elf, arch))
    throw new Error(`${path} is not an executable for ${arch}; pass a matching pair of --arch and --node`)
  const libraries = privateLibraries(node, prefix)
  checkRuntime(node, arch, libraries)
  writeFileSync(join(target, 'licences/node.txt'), licenses(prefix))
  for (const library of libraries) addLibrary(target, basename(library), withoutPrefix(readFileSync(library), prefix))

  const needsLibatomic = [node, ...libraries].some((file) => neededLibraries(file).includes(LIBATOMIC))
  if (needsLibatomic && !existsSync(join(target, 'lib', LIBATOMIC))) addLibatomic(target, arch)
  if (needsLibatomic || libraries.length > 0) searchPrivateLibraries(elf)
  writeFileSync(join(target, 'node'), elf, { mode: 0o755 })
}

try {
  embed(...process.argv.slice(2))
} catch (error) {
  console.error(`error: ${error.message}`)
  process.exitCode = 1
}
