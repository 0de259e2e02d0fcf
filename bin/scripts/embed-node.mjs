/**
 * `NODE embed-node.mjs DIR`: copies the Node.js that runs this script into DIR, with its private shared libraries and
 * their licenses. Warns if that version is not a maintained LTS release.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, readFileSync, realpathSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'

/** LTS lines have even numbers, and line N is maintained until the end of April of the year 2016 + N / 2. */
function supportProblem(today) {
  const major = Number.parseInt(process.versions.node, 10)
  const endOfLife = `${2016 + Math.ceil(major / 2)}-04-30`
  if (!process.release.lts) return 'is not an LTS release'
  return today > endOfLife ? `reached its end of life on ${endOfLife} and gets no security fixes` : undefined
}

/** Libraries that were installed with this Node.js, as conda does. The official builds have none. */
function privateLibraries(node, prefix) {
  const paths = [...execFileSync('ldd', [node], { encoding: 'utf8' }).matchAll(/ => (\/.*) \(0x/g)].map(
    ([, path]) => path,
  )
  const isPrivate = (path) => prefix !== '/usr' && realpathSync(path).startsWith(`${prefix}/`)
  if (paths.some((path) => basename(path).startsWith('libnode.') && !isPrivate(path)))
    throw new Error(
      `${node} needs system libraries that other hosts lack; pass a build from nodejs.org or conda-forge with --node PATH`,
    )
  return paths.filter(isPrivate)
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

function embed(target) {
  const node = realpathSync(process.execPath)
  const prefix = dirname(dirname(node))
  const problem = supportProblem(new Date().toISOString().slice(0, 10))
  if (problem)
    console.error(
      `warning: Node.js ${process.version} ${problem}; embed a maintained LTS release: npm run package -- --node PATH`,
    )
  writeFileSync(join(target, 'licences/node.txt'), licenses(prefix))
  writeFileSync(join(target, 'node'), readFileSync(node), { mode: 0o755 })
  // The executable searches lib/ beside itself.
  for (const library of privateLibraries(node, prefix)) {
    mkdirSync(join(target, 'lib'), { recursive: true })
    writeFileSync(join(target, 'lib', basename(library)), withoutPrefix(readFileSync(library), prefix))
  }
}

try {
  embed(process.argv[2])
} catch (error) {
  console.error(`error: ${error.message}`)
  process.exitCode = 1
}
