/** Defines every command. Implementations are imported only when they run, to keep startup fast. */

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
import { createRootCommand } from './root-command.ts'
import { addUpCommands } from './up/commands.ts'

export { showAllCommands } from './cli/terminal/help.ts'

export function createProgram(io: Io = processIo): Command {
  return createRootCommand(io, addAllCommands)
}

function addAllCommands(program: Command, io: Io): void {
  addUpCommands(program)
  addDaemonCommands(program)
  addOneshotCommands(program, io)
  addConsoleCommand(program, io)
  addInstallCommands(program, io)
  addJoinCommand(program, io)
  addBootstrapCommand(program, io)
  addApply(program, io)
  addGet(program, io)
  addDelete(program, io)
  addWatch(program, io)
  addComposeCommands(program, io)
  addHistoryCommands(program, io)
  addSetCommands(program, io)
  addStatusCommand(program, io, checkProduction)
  addUnitCommands(program, io)
  addIngressCommands(program, io)
  addNetworkCommands(program, io)
  addMachineCommands(program, io)
  const machine = program.command('machine').description('create a fleet, and add, list and remove its machines')
  addMachineSetupCommands(machine, io)
  addMachineListCommand(machine, io)
  addAutoUpdatesCommand(machine, io)
  addMachineRemoveCommand(machine, io)
  const update = addUpdateCommands(program, io)
  addUpdateHostCommands(update, io)
  addUpgradeCommands(program, io, takeBackup)
  addImageCommands(program, io)
  addOsCommands(program, io)
  addAccessCommands(program, io)
  addCloudConfigCommands(program, io)
  addCaCommands(program, io)
  addEtcdV2Commands(program, io)
  addStoreCommands(program, io)
  addVolumeCommands(program, io)
  addNotifyCommands(program, io)
  addCompletion(program, io)
  addVersionCommand(program, io, packageFile.version)
  addHelp(program)
}
