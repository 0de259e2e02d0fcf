/** Defines the commands. */

import type { Command } from 'commander'
import packageFile from '../package.json' with { type: 'json' }
import { addApply, addDelete } from './apply/commands.ts'
import { addCaCommands } from './cli/access/authority-commands.ts'
import { addAccessCommands } from './cli/access/commands.ts'
import { addStoreCommands } from './cli/cluster/commands.ts'
import { addEtcdV2Commands } from './cli/etcd-v2/commands.ts'
import { addHistoryCommands } from './cli/history/commands.ts'
import { addImageCommands } from './cli/images/commands.ts'
import { addIngressCommands } from './cli/ingress/commands.ts'
import { addMachineCommands, addMachineListCommand, addMachineRemoveCommand } from './cli/machines/commands.ts'
import { addNetworkCommands } from './cli/network/commands.ts'
import { addNotifyCommands } from './cli/notify/commands.ts'
import { addGet, addWatch } from './cli/objects/commands.ts'
import { addSetCommands } from './cli/set/commands.ts'
import { addStatusCommand, addVersionCommand } from './cli/status/commands.ts'
import { addHelp } from './cli/terminal/help.ts'
import { type Io, processIo } from './cli/terminal/io.ts'
import { addUnitCommands } from './cli/units/commands.ts'
import { addUpdateCommands } from './cli/update/commands.ts'
import { addUpgradeCommands } from './cli/upgrade/commands.ts'
import { addVolumeCommands } from './cli/volumes/commands.ts'
import { addCompletion } from './completion/commands.ts'
import { addComposeCommands } from './compose/commands/index.ts'
import { addConsoleCommand } from './console/commands.ts'
import { addDaemonCommands } from './daemons/commands.ts'
import { addOneshotCommands, takeBackup } from './daemons/oneshot/commands.ts'
import { addBootstrapCommand } from './install/bootstrap/commands.ts'
import { addCloudConfigCommands } from './install/cloud-config-commands.ts'
import { addInstallCommands } from './install/commands.ts'
import { addJoinCommand } from './install/join-command.ts'
import { addMachineSetupCommands } from './install/remote/commands.ts'
import { addOsCommands } from './os/commands.ts'
import { addUpdateHostCommands } from './os/host/commands.ts'
import { addAutoUpdatesCommand, checkProduction } from './production/commands.ts'
import { type AddCommands, createRootCommand } from './root-command.ts'
import { addUpCommands } from './up/commands.ts'

export { showAllCommands } from './cli/terminal/help.ts'

/** Each defines one or more commands, and loads their options. The most frequently started come first. */
const DEFINITIONS: readonly AddCommands[] = [
  (program) => addDaemonCommands(program),
  (program, io) => addGet(program, io),
  (program, io) => addWatch(program, io),
  (program, io) => addApply(program, io),
  (program, io) => addDelete(program, io),
  (program, io) => addStatusCommand(program, io, checkProduction),
  (program, io) => addUnitCommands(program, io),
  (program, io) => addVolumeCommands(program, io),
  (program, io) => addComposeCommands(program, io),
  (program, io) => addHistoryCommands(program, io),
  (program, io) => addSetCommands(program, io),
  (program) => addUpCommands(program),
  (program, io) => addOneshotCommands(program, io),
  (program, io) => addConsoleCommand(program, io),
  (program, io) => addInstallCommands(program, io),
  (program, io) => addJoinCommand(program, io),
  (program, io) => addBootstrapCommand(program, io),
  (program, io) => addIngressCommands(program, io),
  (program, io) => addNetworkCommands(program, io),
  (program, io) => addMachineCommands(program, io),
  addMachineGroup,
  (program, io) => addUpdateHostCommands(addUpdateCommands(program, io), io),
  (program, io) => addUpgradeCommands(program, io, takeBackup),
  (program, io) => addImageCommands(program, io),
  (program, io) => addOsCommands(program, io),
  (program, io) => addAccessCommands(program, io),
  (program, io) => addCloudConfigCommands(program, io),
  (program, io) => addCaCommands(program, io),
  (program, io) => addEtcdV2Commands(program, io),
  (program, io) => addStoreCommands(program, io),
  (program, io) => addNotifyCommands(program, io),
  addCommandsAboutProgram,
]

const OPTIONS_BEFORE_VERB = ['--kubeconfig', '--data-dir', '--namespace', '-n']

/** With the words of a command line, the program has only the definitions up to that of its verb. */
export function createProgram(io: Io = processIo, words: readonly string[] = []): Command {
  const verb = findVerb(words)
  return createRootCommand(io, (program) => {
    for (const addCommands of DEFINITIONS) {
      addCommands(program, io)
      if (program.commands.some((command) => [command.name(), ...command.aliases()].includes(verb))) return
    }
  })
}

function findVerb([first = '', ...rest]: readonly string[]): string {
  if (OPTIONS_BEFORE_VERB.includes(first)) return findVerb(rest.slice(1))
  return OPTIONS_BEFORE_VERB.some((option) => first.startsWith(`${option}=`)) ? findVerb(rest) : first
}

function addMachineGroup(program: Command, io: Io): void {
  const machine = program.command('machine').description('create a fleet, and add, list and remove its machines')
  addMachineSetupCommands(machine, io)
  addMachineListCommand(machine, io)
  addAutoUpdatesCommand(machine, io)
  addMachineRemoveCommand(machine, io)
}

/** Help and completion need all other commands. */
function addCommandsAboutProgram(program: Command, io: Io): void {
  addCompletion(program, io)
  addVersionCommand(program, io, packageFile.version)
  addHelp(program)
}
