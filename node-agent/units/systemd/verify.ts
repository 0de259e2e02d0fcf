/**
 * Runs `systemd-analyze verify` before an installed unit file is replaced.
 *
 * Only load failures reject a file. Other warnings do not: systemd ignores unknown keys, a missing program may exist by
 * the time the unit starts, and a missing dependency fails the start job without affecting the running unit.
 */
import { mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { isProgramMissing, run } from '../../../lib/os/command.ts'
import type { UnitFile } from '../driver.ts'

/** A run takes about 15 ms, for one unit or thirty. */
const DEADLINE_MS = 10_000
const MAX_OUTPUT_BYTES = 256 * 1024
const PREFIX = '.verify-'

interface VerifyOptions {
  readonly kind: 'system' | 'user'
  /** The candidates are written to a hidden directory in here. */
  readonly scratchDir: string
}

/** Returns, by unit name, why a file must not replace the installed one. */
export type Verify = (files: readonly UnitFile[]) => Promise<ReadonlyMap<string, string>>

/** Without systemd-analyze, files are accepted with a warning. If it times out, they are rejected until the retry. */
export function verifier({ log, ...options }: VerifyOptions & { readonly log: Logger }): Verify {
  return async (files) => {
    try {
      return await verifyUnits(files, options)
    } catch (error) {
      const isMissing = isProgramMissing(error)
      const units = files.map(({ name }) => name)
      log.warn({ err: error, units }, isMissing ? 'replaced without systemd-analyze verify' : 'not verified')
      const why = `not replaced, because it could not be verified: ${(error as Error).message}`
      return new Map(isMissing ? [] : units.map((name) => [name, why]))
    }
  }
}

/** Removes the candidates left by an agent that was killed during verification. */
export async function removeStaleCandidates(scratchDir: string): Promise<void> {
  const left = (await readdir(scratchDir)).filter((name) => name.startsWith(PREFIX))
  await Promise.all(left.map((name) => rm(join(scratchDir, name), { recursive: true, force: true })))
}

/**
 * Returns systemd's load errors by unit name. Unit and drop-in names must have been validated. Rejects if
 * systemd-analyze is missing or times out.
 */
async function verifyUnits(files: readonly UnitFile[], options: VerifyOptions): Promise<ReadonlyMap<string, string>> {
  if (files.length === 0) return new Map()
  const names = files.map(({ name }) => name)
  return parseLoadErrors(await runVerify(files, options), names)
}

/** Returns systemd's warnings about ignored lines by unit name. Same preconditions and errors as `verifyUnits`. */
export async function findIgnoredSettings(
  files: readonly UnitFile[],
  options: VerifyOptions,
): Promise<ReadonlyMap<string, readonly string[]>> {
  return files.length === 0 ? new Map() : ignoredLines(await runVerify(files, options))
}

/** Only parser warnings have a line number. */
const IGNORED = /^([^/:\s]+\.[a-z]+?)(?:\.d\/([^/:]+))?:(\d+): (.+)$/

/** Exported for tests. */
export function ignoredLines(output: string): ReadonlyMap<string, readonly string[]> {
  const found = new Map<string, string[]>()
  for (const line of output.split('\n')) {
    const [, name = '', dropIn, at, words] = IGNORED.exec(line) ?? []
    if (words === undefined) continue
    const warning = `${dropIn === undefined ? '' : `drop-in ${dropIn} `}line ${at}: ${words}`
    found.set(name, [...(found.get(name) ?? []), warning])
  }
  return found
}

/** Returns the output of verify with the directory stripped from file names. */
async function runVerify(files: readonly UnitFile[], { kind, scratchDir }: VerifyOptions): Promise<string> {
  const directory = await mkdtemp(join(scratchDir, PREFIX))
  try {
    await Promise.all(files.map((file) => putFile(directory, file)))
    const scope = kind === 'user' ? ['--user'] : []
    const paths = files.map(({ name }) => join(directory, name))
    const output = await runSystemdAnalyze([...scope, 'verify', '--man=no', '--generators=no', ...paths])
    return output.replaceAll(`${directory}/`, '')
  } finally {
    await rm(directory, { recursive: true, force: true })
  }
}

/** The unit's directory comes first in verify's search path, so these files override installed ones. */
async function putFile(directory: string, { name, content, dropIns = [] }: UnitFile): Promise<void> {
  await writeFile(join(directory, name), content)
  if (dropIns.length === 0) return
  await mkdir(join(directory, `${name}.d`))
  await Promise.all(dropIns.map((dropIn) => writeFile(join(directory, `${name}.d`, dropIn.name), dropIn.content)))
}

/** Extracts the output about units that fail to load. Exported for tests. */
export function parseLoadErrors(output: string, names: readonly string[]): ReadonlyMap<string, string> {
  const lines = output.split('\n').filter((line) => line !== '')
  const verdicts = names.map((name) => [name, findLoadError(lines, name)] as const)
  return new Map(verdicts.filter((verdict): verdict is readonly [string, string] => verdict[1] !== undefined))
}

/** systemd ends its errors with a line that starts with `Unit NAME`, or with `Failed to load` before version 250. */
function findLoadError(lines: readonly string[], name: string): string | undefined {
  const verdict = lines.find(
    (line) =>
      line.startsWith(`Unit ${name} `) || line.startsWith(`Failed to load ${name}:`) || isUnprepared(line, name),
  )
  if (verdict === undefined) return undefined
  const reasons = lines.filter((line) => [`${name}:`, `${name}.d/`].some((start) => line.startsWith(start)))
  return [verdict, ...reasons].join(' ')
}

function isUnprepared(line: string, name: string): boolean {
  return line.startsWith(`Failed to prepare filename ${name}:`)
}

/** Returns stderr. The exit status only indicates that there were warnings. */
async function runSystemdAnalyze(args: readonly string[]): Promise<string> {
  const { stderr, killedBy } = await run('systemd-analyze', args, {
    what: 'systemd-analyze verify',
    env: { ...process.env, SYSTEMD_LOG_LEVEL: 'info', SYSTEMD_COLORS: '0', LC_ALL: 'C.UTF-8' },
    cwd: '.',
    timeoutMs: DEADLINE_MS,
    maxOutputBytes: MAX_OUTPUT_BYTES,
    truncateOutput: true,
  })
  if (killedBy) throw new Error(`systemd-analyze verify was killed by ${killedBy}`)
  return stderr
}
