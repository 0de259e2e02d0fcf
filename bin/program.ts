/** Defines every command. Implementations are imported only when they run, to keep startup fast. */

import { Command } from 'commander'
import { configureTimeouts } from '../lib/time/timeouts.ts'
import packageFile from '../package.json' with { type: 'json' }
import { addCaCommands } from './cli/access/authority-commands.ts'
import { addAccessCommands } from './cli/access/commands.ts'
import { setDiagnosisFallback } from './cli/client/diagnosis-fallback.ts'
import { acceptBeforeVerb } from './cli/client/session.ts'
import { addStoreCommands } from './cli/cluster/commands.ts'
import { addCompletion } from './cli/completion/commands.ts'
import { addEtcdV2Commands } from './cli/etcd-v2/commands.ts'
import { addHistoryCommands } from './cli/history/commands.ts'
import { addImageCommands } from './cli/images/commands.ts'
import { addIngressCommands } from './cli/ingress/commands.ts'
import { addMachineCommands, addMachineRemoveCommand } from './cli/machines/commands.ts'
import { addNetworkCommands } from './cli/network/commands.ts'
import { addNotifyCommands } from './cli/notify/commands.ts'
import { addObjectCommands } from './cli/objects/commands.ts'
import { addSetCommands } from './cli/set/commands.ts'
import { addStatusCommand } from './cli/status/commands.ts'
import { type Io, processIo } from './cli/terminal/io.ts'
import { protectArguments } from './cli/terminal/option-values.ts'
import { addUnitCommands } from './cli/units/commands.ts'
import { addUpdateCommands } from './cli/update/commands.ts'
import { addUpgradeCommands } from './cli/upgrade/commands.ts'
import { addVolumeCommands } from './cli/volumes/commands.ts'
import { addConsoleCommand } from './console/commands.ts'
import { addDaemonCommands } from './daemons/commands.ts'
import { configuredLeaseMs } from './daemons/flags.ts'
import { addOneshotCommands, takeBackup } from './daemons/oneshot/commands.ts'
import { addBootstrapCommand } from './install/bootstrap/commands.ts'
import { addCloudConfigCommands } from './install/cloud-config-commands.ts'
import { addInstallCommands } from './install/commands.ts'
import { addJoinCommand } from './install/join-command.ts'
import { addMachineSetupCommands } from './install/remote/commands.ts'
import { addOsCommands } from './os/commands.ts'
import { addUpdateHostCommands } from './os/host/commands.ts'
import { addAutoUpdatesCommand, checkProduction } from './production/commands.ts'
import { addUpCommands } from './up/commands.ts'

/** Sections of `flotilla --help`, in order. */
const HELP_GROUPS: Readonly<Record<string, readonly string[]>> = {
  'Getting started:': ['up', 'down', 'console'],
  'Manage objects:': ['apply', 'get', 'watch', 'set', 'delete', 'history', 'undo', 'image'],
  'Control units:': ['start', 'stop', 'load', 'unload', 'restart', 'reload', 'kill', 'cat'],
  'Publish sites:': ['expose', 'ingress', 'acme'],
  'Inspect and troubleshoot:': ['status', 'why', 'notify', 'journal', 'top', 'exec'],
  'Maintain machines:': [
    'cordon',
    'uncordon',
    'drain',
    'simulate',
    'rebalance',
    'reboot',
    'update',
    'upgrade',
    'machine',
  ],
  'Set up hosts:': ['os', 'install', 'uninstall', 'token', 'join', 'bootstrap', 'cloud-config'],
  'Access and security:': ['user', 'certs', 'authority', 'secrets', 'network'],
  'Storage and backup:': ['volume', 'backup', 'restore', 'cluster'],
  'Use the etcd v2 and fleet APIs:': ['lock', 'elect', 'discovery', 'legacy-clients', 'fleet-socket'],
  'Run a single component:': ['server', 'controllers', 'agent', 'dns'],
}
const OTHER_GROUP = 'Other commands:'

export function createProgram(io: Io = processIo): Command {
  const program = acceptBeforeVerb(new Command('flotilla'))
    .description('Runs systemd units and pods across a fleet of Linux machines, through the Kubernetes API.')
    .version(packageFile.version)
    .enablePositionalOptions()
    .hook('preAction', (_, command) => configureTimeouts(configuredLeaseMs(command.opts(), process.env)))
    .showHelpAfterError('(add --help for usage)')
    .addHelpText(
      'after',
      `
Examples:
  $ flotilla up                                 start three machines on this host
  $ flotilla apply -f manifests/quickstart/     deploy the example units
  $ flotilla watch units                        watch them start
  $ flotilla why unit/web.service               explain the state of a unit

To use kubectl, set KUBECONFIG to the path that "flotilla up" prints.`,
    )
  setDiagnosisFallback(async (reader, references) =>
    (await import('./daemons/oneshot/diagnosis.ts')).openLocalDiagnosis(reader, references),
  )
  addUpCommands(program)
  addDaemonCommands(program)
  addOneshotCommands(program, io)
  addConsoleCommand(program, io)
  addInstallCommands(program, io)
  addJoinCommand(program, io)
  addBootstrapCommand(program, io)
  addObjectCommands(program, io)
  addHistoryCommands(program, io)
  addSetCommands(program, io)
  addStatusCommand(program, io, checkProduction)
  addUnitCommands(program, io)
  addIngressCommands(program, io)
  addNetworkCommands(program, io)
  addMachineCommands(program, io)
  const machine = program.command('machine').description('create a fleet, and add and remove its machines')
  addMachineSetupCommands(machine, io)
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
  groupCommands(program)
  protectArguments(program)
  return program
}

/** Commander orders help groups by their first command, so the commands are sorted as well. */
function groupCommands(program: Command): void {
  const groups = Object.entries(HELP_GROUPS)
  const order = groups.flatMap(([, names]) => names)
  const rank = (command: Command) => (order.includes(command.name()) ? order.indexOf(command.name()) : order.length)
  for (const command of program.commands)
    command.helpGroup(groups.find(([, names]) => names.includes(command.name()))?.[0] ?? OTHER_GROUP)
  ;(program.commands as Command[]).sort((a, b) => rank(a) - rank(b))
  program.commandsGroup(OTHER_GROUP).helpCommand(true)
}
