/** `flotilla volume`: commands for the data of claims and Units. */
import type { Command } from 'commander'
import { runClient, withExamples, withKubeconfig } from '../client/session.ts'
import { type Io, processIo } from '../terminal/io.ts'
import { jsonOutputOption } from '../terminal/options.ts'
import { addArchiveCommands } from './archive-commands.ts'
import { addBackupsCommands } from './backups-commands.ts'
import { addCheckCommand } from './check-command.ts'
import { addFileCommands } from './file-commands.ts'
import { addTransferCommands } from './transfer-commands.ts'

function addCommand(volume: Command, name: string, description: string, examples: readonly string[]): Command {
  return withExamples(withKubeconfig(volume.command(name).description(description)), examples)
}

export function addVolumeCommands(program: Command, io: Io = processIo): void {
  const volume = program
    .command('volume')
    .description('back up, restore, move, import and export the data of claims and units')
    .enablePositionalOptions()
  const backups = () => import('./backups.ts')

  addCommand(volume, 'list', 'list volumes and their copies, or the backups and copies of one volume', [
    'flotilla volume list',
    'flotilla volume list pvc/data-db-0 -n shop',
  ])
    .argument('[volume]', 'pvc/NAME or unit/NAME')
    .option('-n, --namespace <name>', 'namespace of the claims (default: all, unless a claim is named)')
    .option('-A, --all-namespaces', 'list the volumes of all namespaces, even with --namespace')
    .addOption(jsonOutputOption())
    .action((word, options) =>
      runClient(io, options, async (session) => (await import('./list.ts')).listVolumes(session, word, options)),
    )
  addCommand(volume, 'backup', 'back up a volume now, and wait for the result', [
    'flotilla volume backup pvc/data-db-0 -n shop',
    'flotilla volume backup statefulset/pg      one standby, if the set declares replicas',
    'flotilla volume backup unit/registry.service',
  ])
    .argument('<volume>', 'pvc/NAME or unit/NAME')
    .option('-n, --namespace <name>', 'namespace of the claim')
    .addOption(jsonOutputOption())
    .action((word, options) =>
      runClient(io, options, async (session) => (await backups()).backUp(session, word, options)),
    )
  addTransferCommands(volume, io)
  addArchiveCommands(volume, io)
  addFileCommands(volume, io)
  addCheckCommand(volume, io)
  addScheduleCommand(volume, io)
  addBackupsCommands(program, volume, io)
}

function addScheduleCommand(volume: Command, io: Io): void {
  const command = withKubeconfig(volume.command('schedule'))
    .description('set when the volumes of a BackupPolicy are backed up and tested')
    .argument('[policy]', 'name of the BackupPolicy', 'default')
    .option('--backups <cron>', 'when to back up (default: unchanged, or every 6 hours)')
    .option('--restore-tests <cron>', 'when to test a restore (default: unchanged, or never)')
    .option('--all', 'make the policy select all claims and Units, and create it if necessary')
    .action((name, options) =>
      runClient(io, options, async (session) => (await import('./schedule.ts')).setSchedule(session, name, options)),
    )
  withExamples(command, [
    'flotilla volume schedule --restore-tests "0 5 * * 0"',
    'flotilla volume schedule databases --backups "0 * * * *"',
  ])
}
