/** Changes a directory tree, from a seed, in the ways that copying programs get wrong. */
import { createHash } from 'node:crypto'
import * as fs from 'node:fs'
import { type Random, seeded } from '../inputs/random.ts'
import { runProcess } from '../processes/process.ts'

interface Tree {
  readonly random: Random
  /** A regular file. */
  file(): Buffer
  /** Any entry below the root. */
  entry(): Buffer
  unusedPath(): Buffer
}

/** In Latin-1, so that each character is one byte: the last name is not valid UTF-8. */
const NAMES = [
  'db',
  'db.wal',
  'a b',
  '-n',
  '#c',
  ';d',
  '*[e]?',
  '$HOME',
  'back\\slash',
  'new\nline',
  '\xc3\xa9',
  '\xff',
]
const SIZES = [0, 1, 511, 1_024, 4_096, 8_192, 12_289, 70_000]
/** Most files get this time, so that size and time do not reveal a change. */
const COMMON_TIME_SECONDS = 1_700_000_000
const HOLE_BYTES = 1024 * 1024
const MAX_ENTRIES = 60

const CHANGES: Readonly<Record<string, (tree: Tree) => void>> = {
  createFile: (tree) => createFile(tree.unusedPath(), tree.random),
  createDirectory: (tree) => fs.mkdirSync(tree.unusedPath()),
  append: (tree) => fs.appendFileSync(tree.file(), randomBytes(tree.random, tree.random.pick(SIZES))),
  overwrite: (tree) => overwrite(tree, 'anywhere', randomBytes(tree.random, tree.random.pick(SIZES))),
  writeZeros: (tree) => overwrite(tree, 'anywhere', Buffer.alloc(tree.random.pick(SIZES))),
  zeroEnd: (tree) => overwrite(tree, 'end', Buffer.alloc(tree.random.pick(SIZES))),
  truncate: (tree) => fs.truncateSync(tree.file(), tree.random.pick(SIZES)),
  addHole: (tree) => fs.truncateSync(tree.file(), HOLE_BYTES + tree.random.pick(SIZES)),
  setCommonTime: (tree) => setCommonTime(tree.file()),
  changeMode: (tree) => fs.chmodSync(tree.file(), tree.random.pick([0o600, 0o640, 0o755, 0o4755])),
  hardLink: (tree) => fs.linkSync(tree.file(), tree.unusedPath()),
  symbolicLink: (tree) => fs.symlinkSync(tree.random.pick(['db', '../a b', '/nonexistent']), tree.unusedPath()),
  remove: (tree) => fs.rmSync(tree.entry(), { recursive: true }),
  swapFiles: (tree) => swap(tree.file(), tree.file()),
  swapEntries: (tree) => swap(tree.entry(), tree.entry()),
  changeOwner(tree) {
    if (process.getuid?.() === 0) fs.lchownSync(tree.entry(), tree.random.below(3), tree.random.below(3))
  },
  breakLink(tree) {
    const path = tree.file()
    const content = fs.readFileSync(path)
    const { mode } = fs.statSync(path)
    fs.rmSync(path)
    fs.writeFileSync(path, content, { mode })
    setCommonTime(path)
  },
  rename(tree) {
    const from = tree.entry()
    const to = tree.unusedPath()
    if (!startsWith(to, from)) fs.renameSync(from, to)
  },
  changeType(tree) {
    const path = tree.entry()
    const wasFile = fs.lstatSync(path).isFile()
    fs.rmSync(path, { recursive: true })
    if (wasFile) fs.mkdirSync(path)
    else createFile(path, tree.random)
  },
}

/** Applies `count` changes below `root`, which may be empty. The tree stays within a few megabytes. */
export function changeTree(root: string, seed: number, count: number): void {
  const random = seeded(seed)
  for (let done = 0; done < count; done++) {
    const entries = listEntries(Buffer.from(root))
    const files = entries.filter((path) => fs.lstatSync(path).isFile())
    const directories = [Buffer.from(root), ...entries.filter((path) => fs.lstatSync(path).isDirectory())]
    const tree: Tree = {
      random,
      file: () => random.pick(files),
      entry: () => random.pick(entries),
      unusedPath: () => findUnusedPath(random.pick(directories), random.pick(NAMES)),
    }
    if (entries.length > MAX_ENTRIES) fs.rmSync(tree.entry(), { recursive: true })
    else if (files.length < NAMES.length) createFile(tree.unusedPath(), random)
    else random.pick(Object.values(CHANGES))(tree)
  }
}

/** A shell script that describes the working directory with GNU stat and sha256sum. Equal trees give equal output. */
export const DESCRIBE_TREE = `export LC_ALL=C; {
  find . -type d -exec stat -c '%N %F %a %u:%g %y' {} +
  find . ! -type d -exec stat -c '%N %F %a %u:%g %y, %s bytes, %h links' {} +
  find . -type f -exec sha256sum {} +
} | sort | cat -v`

export async function describeTree(root: string): Promise<string> {
  const { stdout, stderr } = await runProcess(['sh', '-c', DESCRIBE_TREE], { cwd: root, timeoutMs: 60_000 })
  if (stderr !== '') throw new Error(`cannot describe ${root}: ${stderr}`)
  return stdout
}

function childPath(directory: Buffer, name: string): Buffer {
  return Buffer.concat([directory, Buffer.from(`/${name}`, 'latin1')])
}

function listEntries(directory: Buffer): Buffer[] {
  const names = fs.readdirSync(directory, 'latin1').sort()
  const paths = names.map((name) => childPath(directory, name))
  return paths.flatMap((path) => (fs.lstatSync(path).isDirectory() ? [path, ...listEntries(path)] : [path]))
}

function findUnusedPath(directory: Buffer, name: string): Buffer {
  const path = childPath(directory, name)
  return fs.lstatSync(path, { throwIfNoEntry: false }) ? findUnusedPath(directory, `${name}~`) : path
}

function startsWith(path: Buffer, prefix: Buffer): boolean {
  return path.subarray(0, prefix.length).equals(prefix)
}

function randomBytes(random: Random, outputLength: number): Buffer {
  return createHash('shake128', { outputLength }).update(String(random.next())).digest()
}

function setCommonTime(path: Buffer): void {
  fs.utimesSync(path, COMMON_TIME_SECONDS, COMMON_TIME_SECONDS)
}

function createFile(path: Buffer, random: Random): void {
  fs.writeFileSync(path, randomBytes(random, random.pick(SIZES)))
  setCommonTime(path)
}

/** Keeps the file's size. */
function overwrite({ file, random }: Tree, where: 'anywhere' | 'end', bytes: Buffer): void {
  const path = file()
  const { size } = fs.statSync(path)
  const length = Math.min(size, bytes.length)
  const position = where === 'end' ? size - length : random.below(size - length + 1)
  const descriptor = fs.openSync(path, 'r+')
  fs.writeSync(descriptor, bytes, 0, length, position)
  fs.closeSync(descriptor)
  if (random.chance(0.7)) setCommonTime(path)
}

function swap(one: Buffer, other: Buffer): void {
  if (startsWith(one, other) || startsWith(other, one)) return
  const aside = Buffer.concat([one, Buffer.from('.swap')])
  fs.renameSync(one, aside)
  fs.renameSync(other, one)
  fs.renameSync(aside, other)
}
