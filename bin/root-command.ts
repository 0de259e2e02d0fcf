/** The options and argument rules that all commands share. */

import { Command } from 'commander'
import { configureTimeouts } from '../lib/time/timeouts.ts'
import packageFile from '../package.json' with { type: 'json' }
import { addReferenceRules } from './cli/client/reference-arguments.ts'
import { acceptBeforeVerb } from './cli/client/session.ts'
import { addEquivalents } from './cli/terminal/equivalents.ts'
import type { Io } from './cli/terminal/io.ts'
import { protectArguments } from './cli/terminal/option-values.ts'
import { addVerbAliases } from './cli/terminal/verbs.ts'
import { configuredLeaseMs } from './daemons/flags.ts'

export type AddCommands = (program: Command, io: Io) => void

export function createRootCommand(io: Io, addCommands: AddCommands): Command {
  const program = acceptBeforeVerb(new Command('flotilla'))
    .description('Runs systemd units and pods across a fleet of Linux machines, through the Kubernetes API.')
    .version(packageFile.version)
    .enablePositionalOptions()
    .hook('preAction', (_, command) => configureTimeouts(configuredLeaseMs(command.opts(), process.env)))
    .showHelpAfterError('(add --help for usage)')
  addCommands(program, io)
  addVerbAliases(program)
  addEquivalents(program)
  protectArguments(program)
  addReferenceRules(program, io)
  return program
}
