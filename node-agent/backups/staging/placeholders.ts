/**
 * Creates and moves placeholders in a helper process. Synchronous calls there take a fraction of the CPU time of
 * asynchronous ones in the agent, and a hung disk cannot block the agent.
 */
import { run } from '../../../lib/os/command.ts'
import { WALK_TIMEOUT_MS } from '../walk.ts'
import type { Entry } from './listing.ts'

type Entries = AsyncIterable<readonly Entry[]>

/** The input of one process, which bounds the agent's memory. */
const BATCH_BYTES = 1024 * 1024

/** Reads records of the form `SIZE PATH\0`. Paths are handled as bytes, as in `resolveEntry`. */
const HELPER = String.raw`
const fs = require('node:fs')
const { dirname } = require('node:path')
const [target, source] = process.argv.slice(1)
const resolve = (root, path) => Buffer.concat([Buffer.from(root), Buffer.from('/' + path, 'latin1')])
const directories = new Set()
function create(path, size) {
  if (!directories.has(dirname(path))) fs.mkdirSync(resolve(target, dirname(path)), { recursive: true })
  directories.add(dirname(path))
  const file = fs.openSync(resolve(target, path), 'w')
  fs.ftruncateSync(file, size)
  fs.closeSync(file)
}
try {
  for (const record of fs.readFileSync(0, 'latin1').split('\0').slice(0, -1)) {
    const path = record.slice(record.indexOf(' ') + 1)
    if (source) fs.renameSync(resolve(source, path), resolve(target, path))
    else create(path, Number.parseInt(record, 10))
  }
} catch (error) {
  console.error(error.message)
  process.exitCode = 1
}`

/** Creates a sparse file of each entry's size below `root`, and its parent directories. */
export async function createSparseFiles(files: Entries, root: string, signal: AbortSignal): Promise<void> {
  await runHelper(files, [root], signal)
}

/** The directories must exist below `to`. Returns the number of files. */
export function moveFiles(files: Entries, from: string, to: string, signal: AbortSignal): Promise<number> {
  return runHelper(files, [to, from], signal)
}

async function runHelper(files: Entries, args: readonly string[], signal: AbortSignal): Promise<number> {
  let records = ''
  let count = 0
  const flush = async (): Promise<void> => {
    const options = { input: Buffer.from(records, 'latin1'), timeoutMs: WALK_TIMEOUT_MS, signal }
    records = ''
    const { code, stderr } = await run(process.execPath, ['--eval', HELPER, ...args], options)
    if (code !== 0) throw new Error(stderr.trim() || `exit code ${code}`)
  }
  for await (const batch of files) {
    records += batch.map(({ size, path }) => `${size} ${path}\0`).join('')
    count += batch.length
    if (records.length >= BATCH_BYTES) await flush()
  }
  if (records !== '') await flush()
  return count
}
