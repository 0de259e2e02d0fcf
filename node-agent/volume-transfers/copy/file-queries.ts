/** Queries a directory tree with system tools. */
import { run } from '../../../lib/os/command.ts'

/** `.` or `./NAME…` in Latin-1, which has one character for each byte. File names need not be valid UTF-8. */
export type TreePath = string

export interface LargeFile {
  readonly path: TreePath
  readonly isSparse: boolean
}

const LARGE_FILE_SIZE = '+8M'
/** A file with a smaller share of allocated blocks counts as sparse. */
const MIN_ALLOCATED_SHARE = 0.9
/** Omits security labels and the attributes of a file system, which the target assigns itself. */
const COMPARED_ATTRIBUTES = '^(user\\.|trusted\\.overlay\\.|security\\.capability$|system\\.posix_acl_)'
const QUERY_OPTIONS = { timeoutMs: 3_600_000, maxOutputBytes: 64 * 1024 ** 2, encoding: 'latin1' } as const
const COMMAND_NOT_FOUND = 127

export function absolutePath(root: string, path: TreePath): Buffer {
  return Buffer.concat([Buffer.from(`${root}/`), Buffer.from(path, 'latin1')])
}

/** For the standard input of a tool that takes NUL-terminated names. */
export function encodePaths(paths: readonly TreePath[]): Buffer {
  return Buffer.from(paths.map((path) => `${path}\0`).join(''), 'latin1')
}

/** Decodes a path as getfattr and the kernel's mount table print it. */
export function unescapeOctal(text: string): string {
  return text.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)))
}

/** The large regular files that have no hard links. The list may be incomplete if the tree changes meanwhile. */
export async function findLargeFiles(root: string, signal: AbortSignal): Promise<LargeFile[]> {
  const args = ['.', '-type', 'f', '-links', '1', '-size', LARGE_FILE_SIZE, '-printf', '%S %p\\0']
  const options = { ...QUERY_OPTIONS, cwd: root, truncateOutput: true, signal }
  const { stdout } = await run('find', args, options).catch(() => ({ stdout: '' }))
  signal.throwIfAborted()
  const records = stdout.split('\0').slice(0, -1)
  return records.map((record) => ({
    path: record.slice(record.indexOf(' ') + 1),
    isSparse: Number.parseFloat(record) < MIN_ALLOCATED_SHARE,
  }))
}

/** The extended attributes and ACLs of those paths that have any, as text. Undefined if getfattr is not installed. */
export async function readAttributes(
  root: string,
  paths: readonly TreePath[],
): Promise<Map<TreePath, string> | undefined> {
  const flags = ['--dump', '--no-dereference', '--absolute-names', '--encoding=hex', `--match=${COMPARED_ATTRIBUTES}`]
  const options = { ...QUERY_OPTIONS, cwd: root, input: encodePaths(paths) }
  const { code, stdout, stderr } = await run('xargs', ['-0', '-r', 'getfattr', ...flags], options)
  if (code === COMMAND_NOT_FOUND) return undefined
  if (code !== 0) throw new Error(`getfattr failed (${code}): ${stderr.trim()}`)
  return parseAttributes(stdout)
}

function parseAttributes(dump: string): Map<TreePath, string> {
  const attributes = new Map<TreePath, string>()
  for (const block of dump.split('\n\n').filter(Boolean)) {
    const [header = '', ...lines] = block.split('\n')
    const path = unescapeOctal(header.slice('# file: '.length))
    attributes.set(path, lines.sort().join('\n'))
  }
  return attributes
}
