/**
 * Records the command lines that a release accepts: `npx tsx test/tools/extract-commands.ts 0.3.0` writes
 * `test/fixtures/commands/0.3.0.json`. There is a line for each command, alias, argument count, flag and choice, with the
 * names of the options that the release's own parser read from it.
 */
import { writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { Argument, Command, Option } from 'commander'
import { runOrThrow } from '../../lib/os/command.ts'
import { extractCommit } from '../support/builds/commit-tree.ts'
import { createLineParser, isGroup, listCommands } from '../support/commands/parse.ts'
import { RELEASE_COMMITS } from '../support/requirements.ts'

const ROOT = resolve(import.meta.dirname, '../..')
/** An option without choices gets the first of these that the release accepts. */
const SAMPLES = [
  '1',
  '1m',
  '10.96.0.0/16',
  '127.0.0.1:1',
  'a=b',
  'https://a.example',
  '8080:80',
  '20G',
  '4096',
  'separate',
  'RS256',
  'true',
  'routine',
  'clock',
  'a=1',
]
/** The error for a flag of Compose that is declared only to name its alternative. */
const REFUSED_FLAG = ' is not supported; '

/** The path of a command, with every combination of aliases. The default command of a group needs no name. */
function spellings(command: Command): string[] {
  const { parent } = command
  if (!parent) return ['']
  const names = [command.name(), ...command.aliases()]
  if (Reflect.get(parent, '_defaultCommandName') === command.name()) names.push('')
  return spellings(parent).flatMap((prefix) => names.map((name) => `${prefix} ${name}`.trim()))
}

function sampleValues(argument: Argument): string[] {
  const isParsedPair = argument.parseArg !== undefined && argument.name().includes('=')
  const sample = isParsedPair ? 'x=1' : 'x'
  return argument.variadic ? [sample, sample] : [argument.argChoices?.[0] ?? sample]
}

/** The fewest arguments come first, then each further count, and each choice. */
function argumentLists({ registeredArguments: all }: Command): string[][] {
  const longest = all.flatMap(sampleValues)
  const fewest = all.filter(({ required }) => required).length
  const counts = Array.from({ length: longest.length - fewest + 1 }, (_, extra) => longest.slice(0, fewest + extra))
  const choices = all.flatMap(({ argChoices = [] }, at) => argChoices.map((choice) => longest.with(at, choice)))
  return [...counts, ...choices]
}

/** Each entry is one use of the option, as alternatives of which one must be accepted. */
function optionUses(option: Option): string[][] {
  const flags = [option.long, option.short].filter((flag) => flag !== undefined)
  return flags.flatMap((flag) => {
    if (!option.required && !option.optional) return [[flag]]
    const withSample = SAMPLES.map((sample) => `${flag} ${sample}`)
    const uses = option.argChoices?.map((choice) => [`${flag} ${choice}`]) ?? [withSample]
    if (!option.required) uses.push([flag])
    if (option.variadic) uses.push(SAMPLES.map((sample) => `${flag} ${sample} ${sample}`))
    return uses
  })
}

function recordLines(program: Command): Record<string, string[]> {
  const parse = createLineParser(program)
  const lines: Record<string, string[]> = {}
  const recordFirst = (alternatives: readonly string[][]): void => {
    for (const words of alternatives) {
      const line = words.join(' ')
      try {
        lines[line] = Object.keys(parse(line)).toSorted()
        return
      } catch (error) {
        if ((error as Error).message.includes(REFUSED_FLAG)) return
        // The next sample may fit.
      }
    }
    throw new Error(`the release rejects "${alternatives[0]?.join(' ')}"; add a fitting value to SAMPLES`)
  }
  for (const { path, command } of listCommands(program).filter((entry) => !isGroup(entry))) {
    const mandatory = command.options.filter((option) => option.mandatory).map(({ long }) => `${long} 1`)
    const lists = argumentLists(command)
    const [fewest = []] = lists
    for (const spelling of spellings(command)) recordFirst([[spelling, ...mandatory, ...fewest]])
    for (const list of lists) recordFirst([[path, ...mandatory, ...list]])
    for (const uses of command.options.flatMap(optionUses))
      recordFirst(
        uses.flatMap((use) => [
          [path, ...mandatory, use, ...fewest],
          [path, ...mandatory, ...fewest, use],
          // With a namespace, a name needs its kind.
          [path, ...mandatory, use, 'deployment/x', ...fewest.slice(1)],
        ]),
      )
  }
  for (const uses of program.options.filter(({ required }) => required).flatMap(optionUses))
    recordFirst(uses.map((use) => [use, 'get', 'x']))
  return lines
}

const release = process.argv[2] as keyof typeof RELEASE_COMMITS
if (!Object.hasOwn(RELEASE_COMMITS, release))
  throw new Error(`name a release: ${Object.keys(RELEASE_COMMITS).join(', ')}`)
const source = await extractCommit(RELEASE_COMMITS[release])
const { createProgram } = await import(join(source, 'bin/program.ts'))
const fixture = join(ROOT, 'test/fixtures/commands', `${release}.json`)
const entries = Object.entries(recordLines(createProgram()))
const rows = entries.map(([line, options]) => `${JSON.stringify(line)}: ${JSON.stringify(options)}`)
writeFileSync(fixture, `{\n${rows.join(',\n')}\n}\n`)
await runOrThrow(join(ROOT, 'node_modules/.bin/biome'), ['format', '--write', fixture], { cwd: ROOT })
console.log(`${fixture}: ${entries.length} command lines`)
