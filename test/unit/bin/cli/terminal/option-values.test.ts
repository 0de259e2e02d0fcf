import { Command } from 'commander'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { addApply, addDelete } from '../../../../../bin/apply/commands.ts'
import { addImageCommands } from '../../../../../bin/cli/images/commands.ts'
import { addGet } from '../../../../../bin/cli/objects/commands.ts'
import { processIo } from '../../../../../bin/cli/terminal/io.ts'
import { protectArguments } from '../../../../../bin/cli/terminal/option-values.ts'

const test = suite('options that take a variable number of values')

/** Parses a command line with the real definitions, without running the command. */
function parse(line: string): { args: unknown[]; options: Record<string, unknown> } {
  const program = new Command()
    .enablePositionalOptions()
    .exitOverride()
    .configureOutput({ writeErr: () => {} })
  addImageCommands(program)
  addApply(program, processIo)
  addGet(program, processIo)
  addDelete(program, processIo)
  protectArguments(program)
  const parsed = { args: [], options: {} }
  for (const command of program.commands.flatMap((each) => [each, ...each.commands]))
    command.action(() => void Object.assign(parsed, { args: command.processedArgs, options: command.opts() }))
  program.parse(line.split(' '), { from: 'user' })
  return parsed
}

test('the file argument may come before, after or between the machine options', () => {
  const cases: Record<string, string[]> = {
    'a.tar --machine m1 m2': ['m1', 'm2'],
    '--machine m1 a.tar': ['m1'],
    '-m m1 m2 a.tar': ['m1', 'm2'],
    '-m m1 -m m2 a.tar': ['m1', 'm2'],
    '-m m1 a.tar -m m2': ['m1', 'm2'],
    '-m m1 a.tar --kubeconfig file': ['m1'],
    '--machine=m1 a.tar': ['m1'],
    '--machine m1 m2 -- a.tar': ['m1', 'm2'],
  }
  for (const [line, machines] of Object.entries(cases)) {
    const { args, options } = parse(`image load ${line}`)
    assert.equal([args, options.machine], [['a.tar'], machines], line)
  }
})

test('the only value of an option is never mistaken for the file argument', () => {
  for (const line of ['-m m1', '-m m1 -m m2'])
    assert.throws(() => parse(`image load ${line}`), /missing required argument 'file'/)
})

test('delete --wait takes only a boolean as its value', () => {
  const cases = { '--wait unit web': 'true', '--wait false unit web': 'false', 'unit web --wait=false': 'false' }
  for (const [line, wait] of Object.entries(cases)) {
    const { args, options } = parse(`delete ${line}`)
    assert.equal([args, options.wait], [[['unit', 'web']], wait], line)
  }
})

test.run()
