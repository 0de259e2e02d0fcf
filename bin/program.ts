/** The command line as a whole: every family of commands, in the order of the help. What a command needs is loaded when it runs. */
import { Command } from 'commander'
import { configureTimeouts } from '../lib/timeouts.ts'
import packageFile from '../package.json' with { type: 'json' }
import { type Io, processIo } from './client/io.ts'
import { acceptBeforeVerb } from './client/session.ts'
import { addAuthorityCommands } from './commands/authority.ts'
import { addCloudConfigCommands } from './commands/cloud-config.ts'
import { addCompletion } from './commands/completion.ts'
import { addConsoleCommand } from './commands/console.ts'
import { addEtcdV2Commands } from './commands/etcd-v2.ts'
import { addFleetCommands } from './commands/fleet.ts'
import { addImageCommands } from './commands/images.ts'
import { addInstallCommands } from './commands/install.ts'
import { addMachineCommands } from './commands/machines.ts'
import { addMemberCommands } from './commands/members.ts'
import { addObjectCommands } from './commands/objects.ts'
import { addStoreCommands } from './commands/stores.ts'
import { addUnitCommands } from './commands/units.ts'
import { addUpdateCommands } from './commands/updates.ts'
import { configuredLeaseMs } from './flags.ts'

export function createProgram(io: Io = processIo): Command {
  const program = acceptBeforeVerb(new Command('flotilla'))
    .description('Runs a fleet of Linux machines like one: apply units, and real systemd on real machines runs them.')
    .version(packageFile.version)
    .enablePositionalOptions()
    .hook('preAction', (_, command) => configureTimeouts(configuredLeaseMs(command.opts(), process.env)))
    .showHelpAfterError('(add --help for what there is)')
    .addHelpText(
      'after',
      `
Examples:
  $ flotilla up                                 three machines on this box, until Ctrl-C
  $ flotilla apply -f manifests/quickstart/     say what should run
  $ flotilla watch units                        see it become so
  $ flotilla why unit/web.service               ask why it is as it is

kubectl works just as well: export KUBECONFIG as the ready line says.`,
    )
  addFleetCommands(program)
  addConsoleCommand(program, io)
  addInstallCommands(program, io)
  addObjectCommands(program, io)
  addUnitCommands(program, io)
  addMachineCommands(program, io)
  addUpdateCommands(program, io)
  addImageCommands(program, io)
  addMemberCommands(program, io)
  addCloudConfigCommands(program, io)
  addAuthorityCommands(program, io)
  addEtcdV2Commands(program)
  addStoreCommands(program, io)
  addCompletion(program, io)
  return program
}
