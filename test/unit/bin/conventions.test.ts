/** The conventions under "Writing commands" in CONTRIBUTING.md, checked for the whole command tree. */
import type { Command, Option } from 'commander'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { EQUIVALENTS } from '../../../bin/cli/terminal/equivalents.ts'
import { createProgram } from '../../../bin/program.ts'
import { runCommand } from '../../support/clients/cli.ts'
import {
  ACTIONS,
  HIDDEN_COMMANDS,
  NAMESPACED_COMMANDS,
  PROJECT_COMMANDS,
  READ_COMMANDS,
  TEXT_COMMANDS,
} from '../../support/commands/classes.ts'
import { createLineParser, isGroup, listCommands, type TreeEntry } from '../../support/commands/parse.ts'
import {
  PROCESS_COMMANDS,
  STORE_ONLY_COMMANDS,
  STORED_RESULTS,
  UNCUT_COMMANDS,
} from '../../support/commands/stored-results.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suite('command conventions')
const program = createProgram()
const tree = listCommands(program)
const commands = tree.filter((entry) => !isGroup(entry))
/** The commands for a project have the flags of Compose instead. */
const nativeCommands = commands.filter(({ path }) => !PROJECT_COMMANDS.includes(path))

const pathsOf = (entries: readonly TreeEntry[]): string[] => entries.map(({ path }) => path).toSorted()
const namesOf = (command: Command): string[] => [command.name(), ...command.aliases()]
const findOption = (command: Command, flag: string): Option | undefined =>
  command.options.find(({ long, short }) => flag === long || flag === short)
const isHidden = ({ command }: TreeEntry): boolean =>
  command.parent?.createHelp().visibleCommands(command.parent).includes(command) === false
const helpOf = async (...words: string[]): Promise<string> => (await runCommand(words, {})).stdout

function hasExamples(command: Command): boolean {
  let text = ''
  command.configureOutput({ writeOut: (part) => (text += part) }).outputHelp()
  return /^Examples?:$/m.test(text)
}

test('every command is classified once in test/support/commands/classes.ts', () => {
  const classified = [...READ_COMMANDS, ...ACTIONS, ...TEXT_COMMANDS, ...HIDDEN_COMMANDS]
  assert.equal(pathsOf(commands), classified.toSorted(), 'add each new command to one list of that file')
  assert.equal(pathsOf(tree.filter(isHidden)), HIDDEN_COMMANDS.toSorted())
})

test('every action has a power cut in test/support/commands/stored-results.ts, or is listed there without one', () => {
  const cut = new Set(STORED_RESULTS.flatMap((result) => result.commands))
  const listed = [...cut, ...STORE_ONLY_COMMANDS, ...PROCESS_COMMANDS, ...UNCUT_COMMANDS]
  assert.equal(listed.toSorted(), ACTIONS.toSorted())
})

test('a command that is named like a read, or takes namespaced references, is classified so', () => {
  const readVerbs = ['list', 'status', 'show', 'get']
  const reads = commands.filter(({ command }) => namesOf(command).some((name) => readVerbs.includes(name)))
  assert.equal(pathsOf(reads.filter(({ path }) => !READ_COMMANDS.includes(path))), [])
  const namespaced = commands.filter(({ command }) =>
    command.registeredArguments.some(({ description }) => /KIND|NAMESPACE|pvc\/|deployment\//.test(description)),
  )
  assert.equal(pathsOf(namespaced.filter(({ path }) => !NAMESPACED_COMMANDS.includes(path))), [])
})

test('every read command offers -o json', () => {
  const offersJson = (command: Command): boolean => {
    const option = findOption(command, '-o')
    return option?.long === '--output' && (option.argChoices ?? option.description).includes('json')
  }
  assert.equal(
    pathsOf(commands.filter(({ path, command }) => READ_COMMANDS.includes(path) && !offersJson(command))),
    [],
  )
})

test('exactly the commands with namespaced objects have --namespace and -n', () => {
  for (const flag of ['--namespace', '-n'])
    assert.equal(
      pathsOf(nativeCommands.filter(({ command }) => findOption(command, flag))),
      NAMESPACED_COMMANDS.toSorted(),
    )
})

test('-n and --namespace set the namespace, before or after the command', () => {
  const parse = createLineParser(createProgram())
  for (const { path, command } of commands.filter((each) => NAMESPACED_COMMANDS.includes(each.path))) {
    const references = command.registeredArguments.filter(({ required }) => required).map(() => 'pod/web')
    const mandatory = command.options.filter((option) => option.mandatory).map(({ long }) => `${long} 1`)
    const line = [path, ...references, ...mandatory].join(' ')
    for (const each of [`${line} -n shop`, `${line} --namespace shop`, `-n shop ${line}`, `-n other ${line} -n shop`])
      assert.is(parse(each).namespace, 'shop', each)
  }
})

test('a command with a line count has --tail, and reads a number after -n as that count', () => {
  const parse = createLineParser(createProgram())
  const counting = nativeCommands.filter(
    ({ command }) => findOption(command, '--lines') ?? findOption(command, '--tail'),
  )
  assert.equal(pathsOf(counting), ['journal', 'status'])
  for (const { path } of counting) {
    for (const flags of ['--tail 5', '--tail=5', '--lines 5', '-n 5', '-n5'])
      assert.equal(parse(`${path} pod/web ${flags}`), { lines: '5' }, flags)
    assert.equal(parse(`${path} pod/web -n shop -n 5`), { namespace: 'shop', lines: '5' })
    assert.equal(parse(`${path} pod/web --namespace 2024`), { namespace: '2024' })
  }
})

test('a subcommand with one of the common verbs accepts its synonyms', () => {
  const subcommands = tree.filter(({ path }) => path.includes(' '))
  for (const verbs of [
    ['create', 'add'],
    ['delete', 'remove', 'rm'],
    ['list', 'ls'],
  ]) {
    const incomplete = subcommands.filter(({ command }) => {
      const accepted = verbs.filter((verb) => namesOf(command).includes(verb))
      return accepted.length > 0 && accepted.length < verbs.length
    })
    assert.equal(pathsOf(incomplete), [])
  }
})

test('a group that deletes objects also lists them', () => {
  const hasVerb = ({ command }: TreeEntry, verb: string) => command.commands.flatMap(namesOf).includes(verb)
  assert.equal(pathsOf(tree.filter((group) => hasVerb(group, 'delete') && !hasVerb(group, 'list'))), [])
})

test('every command has a description, and examples in its own help or in that of its group', () => {
  const visible = commands.filter((entry) => !isHidden(entry))
  assert.equal(pathsOf(visible.filter(({ command }) => command.description() === '')), [])
  const isExplained = ({ command }: TreeEntry): boolean =>
    hasExamples(command) || (command.parent !== null && command.parent !== program && hasExamples(command.parent))
  assert.equal(pathsOf(visible.filter((entry) => !isExplained(entry))), [])
})

test('--help fits into 50 lines of 80 columns, and lists only commands that exist', async () => {
  const help = await helpOf('--help')
  const lines = help.trimEnd().split('\n')
  assert.ok(lines.length <= 50, `${lines.length} lines`)
  assert.equal(
    lines.filter((line) => line.length > 80),
    [],
  )
  const listed = lines.flatMap((line) => /^ {2}(\S+) {2}/.exec(line)?.[1] ?? [])
  assert.ok(listed.includes('apply'))
  assert.equal(
    listed.filter((name) => !program.commands.flatMap(namesOf).includes(name)),
    [],
  )
  assert.match(help, 'flotilla help --all')
  assert.is(await helpOf('help'), help)
})

test('"help --all" lists every command, and "help" reaches subcommands and aliases', async () => {
  const all = await helpOf('help', '--all')
  const topLevel = tree.filter((entry) => entry.command.parent === program && !isHidden(entry))
  assert.equal(pathsOf(topLevel.filter(({ path }) => !new RegExp(`^ {2}${path}[ |]`, 'm').test(all))), [])
  assert.is(await helpOf('help', 'authority', 'replace'), await helpOf('ca', 'rotate', '--help'))
  const { code, stderr } = await runCommand(['help', 'nothing'], {})
  assert.equal([code, stderr.split('\n')[0]], [1, "error: unknown command 'nothing'"])
})

test('a misspelled command gets a suggestion, even if --help omits the command', async () => {
  assert.match((await runCommand(['cordn'], {})).stderr, 'Did you mean cordon?')
})

test('a guessed command points to an equivalent, and each that it names is valid', async () => {
  for (const guess of ['describe', 'scale', 'rollout', 'backups status']) assert.ok(EQUIVALENTS.has(guess), guess)
  const parse = createLineParser(createProgram())
  for (const [guess, advice] of EQUIVALENTS) {
    const { code, stderr } = await runCommand([...guess.split(' '), 'pod/web', '-n', 'shop', '-f'], {})
    assert.equal([code, stderr.split('\n')[1]], [1, advice], guess)
    for (const [, line = ''] of advice.matchAll(/"flotilla ([^"]+)"/g)) assert.not.throws(() => parse(line), line)
  }
})

test('"backup" warns if its file is named like a command of "backups"', async () => {
  const stderrOf = async (file: string) => (await runCommand(['backup', file, '--data-dir', tempDir()], {})).stderr
  assert.match(await stderrOf('disable'), 'did you mean "flotilla backups disable"?')
  assert.not.match(await stderrOf('fleet.backup'), 'did you mean')
})

test.run()
