/** The programs that the agent runs on volumes and state directories. */
import type { CommandResult } from '../../../lib/os/command.ts'
import { activeFleet } from '../fleet/active.ts'
import type { Disk, Inode } from '../runtime/disk.ts'
import { elapse, kernel, rejectUnmodeled } from '../runtime/kernel.ts'

type Program = (args: readonly string[], disk: Disk) => Partial<CommandResult>

const BLOCK_BYTES = 4_096
const isPath = (argument: string): boolean => argument.startsWith('/')

function listFiles(args: readonly string[], disk: Disk): Inode[] {
  return args.filter(isPath).flatMap((path) => [...(disk.find(path)?.entries?.values() ?? [])])
}

const findNewerFile: Program = (args, disk) => {
  if (!args.includes('-newermt')) rejectUnmodeled(`find ${args.join(' ')}`)
  const sinceMs = Date.parse(args[args.indexOf('-newermt') + 1] ?? '')
  const newer = listFiles(args, disk).find(({ modifiedMs }) => modifiedMs > sinceMs)
  return { stdout: newer ? String(newer.modifiedMs / 1_000) : '' }
}

const searchMounts: Program = ([, script = '', pattern = ''], disk) => {
  if (!script.includes('/mountinfo')) rejectUnmodeled(`sh -c ${script}`)
  const tasks = [...activeFleet.host(disk.hostName).tasks]
  const isMounted = tasks.some(({ spec }) => new RegExp(pattern).test(`2 1 8:1 ${spec.dataPath} /data`))
  return { code: isMounted ? 0 : 1 }
}

const printInodes: Program = (args, disk) => {
  const numbers = args.filter(isPath).map((path) => disk.get(path).number)
  return { stdout: numbers.join('\n') }
}

const PROGRAMS: Readonly<Record<string, Program>> = {
  du: (args, disk) => ({ stdout: String(BLOCK_BYTES * (1 + listFiles(args, disk).length)) }),
  find: findNewerFile,
  sh: searchMounts,
  stat: printInodes,
  sync: () => ({}),
}

export async function run(file: string, args: readonly string[]): Promise<CommandResult> {
  const program = PROGRAMS[file] ?? rejectUnmodeled(`the program ${file}`)
  await elapse(5)
  return { code: 0, stdout: '', stderr: '', ...program(args, kernel.current.disk) }
}

export async function runOrThrow(file: string, args: readonly string[]): Promise<string> {
  const { code, stdout } = await run(file, args)
  if (code !== 0) throw new Error(`${file} failed (${code})`)
  return stdout
}
