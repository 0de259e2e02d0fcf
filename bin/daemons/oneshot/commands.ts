/** Commands that run a daemon's code once, in their own process. */
import { type Command, Option } from 'commander'
import {
  type CommandContext,
  runClient,
  runLocalCommand,
  withExamples,
  withKubeconfig,
} from '../../cli/client/session.ts'
import type { Io } from '../../cli/terminal/io.ts'
import { jsonOutputOption } from '../../cli/terminal/options.ts'
import { describeSubcommandUsedAsFile, withRepositoryOptions } from '../../cli/volumes/backups-commands.ts'
import { etcdBinaryOption, etcdOptions } from '../etcd-flags.ts'
import { parseAdvertiseHost } from '../server-flags.ts'
import type { BackupFlags } from './backup.ts'

export function addOneshotCommands(program: Command, io: Io): void {
  addBackup(program, io)
  addRestore(program, io)
  addRebalance(program, io)
  addCheckUpgrade(program, io)
}

export async function takeBackup(file: string, flags: BackupFlags, context: CommandContext): Promise<void> {
  const { backup } = await import('./backup.ts')
  await backup(file, flags, context)
}

function addBackup(program: Command, io: Io): void {
  const command = program
    .command('backup')
    .summary('back up the store to a file')
    .description(
      'Writes a consistent snapshot of all objects and etcd v2 keys, with their indexes, to one checksummed file. The source can be a running server, the data directory of a stopped server, or an etcd cluster.',
    )
    .argument('<file>', 'output file, written atomically')
    .option(
      '--kubeconfig <file>',
      'kubeconfig of a running server (default: $KUBECONFIG, else the one in the data directory)',
    )
    .option('--data-dir <dir>', 'data directory of a running or stopped server')
    .addOption(
      new Option('--store <backend>', "store to read if a stopped server's data directory contains both").choices([
        'embedded',
        'etcd',
      ]),
    )
    .option('--encrypt-with <keyfile>', 'encrypt with this key file (or set FLOTILLA_BACKUP_PASSPHRASE)')
    .option('--keys <file>', "a server's pki/ca.key, needed to read encrypted Secrets directly from etcd")
    .option('--with-pki', "include the control plane's keys and certificates, to rebuild it on another host")
    .addOption(new Option('-o, --output <format>', 'output format of the summary').choices(['json']))
  for (const option of [...etcdOptions(), etcdBinaryOption()]) command.addOption(option)
  command.action((file, flags) =>
    runLocalCommand(io, (context) => {
      const mistake = describeSubcommandUsedAsFile(file)
      if (mistake) context.note(`warning: ${mistake}`)
      return takeBackup(file, flags, context)
    }),
  )
  withExamples(command, [
    'flotilla backup fleet.backup',
    'flotilla backup fleet.backup --data-dir /var/lib/flotilla --with-pki --encrypt-with /etc/flotilla/backup.key',
    'flotilla backup fleet.backup --etcd-endpoints http://127.0.0.1:2379 --keys ca.key     directly from etcd',
  ])
}

function addRestore(program: Command, io: Io): void {
  const command = program
    .command('restore')
    .summary('restore a store from a backup')
    .description(
      'Restores a backup into a new data directory or an etcd cluster. No server may be running on the target. The whole file is verified before anything is written. Clients relist and continue; new resourceVersions exceed all earlier ones.',
    )
    .argument(
      '<file>',
      'a scheduled backup, or a file created by "flotilla backup"; with --repository, "latest" or a snapshot ID',
    )
    .addOption(
      new Option('--store <backend>', 'store to restore into').choices(['embedded', 'etcd']).default('embedded'),
    )
    .option('--data-dir <dir>', "target data directory; with etcd, the directory for the control plane's keys")
    .option('--decrypt-with <keyfile>', 'key file that encrypted the backup (or set FLOTILLA_BACKUP_PASSPHRASE)')
    .option('--cluster-init', 'with --store etcd: restore into a new managed etcd in the data directory')
    .option(
      '--advertise-host <host>',
      'with --cluster-init: address at which other servers reach this one',
      parseAdvertiseHost,
    )
    .option('--etcd-listen-client <host:port>', 'with --cluster-init: same as for "flotilla server"')
    .option('--etcd-listen-peer <host:port>', 'with --cluster-init: same as for "flotilla server"')
    .option('--force', "overwrite existing data; with --cluster-init, regardless of the other members' state")
    .addOption(new Option('-o, --output <format>', 'output format of the summary').choices(['json']))
  withRepositoryOptions(command, 'download the backup from here')
  for (const option of [...etcdOptions(), etcdBinaryOption()]) command.addOption(option)
  command.action((file, flags) =>
    runLocalCommand(io, async (context) => (await import('./restore.ts')).restore(file, flags, context)),
  )
  withExamples(command, [
    'flotilla restore fleet.backup --data-dir /var/lib/flotilla',
    'flotilla restore fleet.backup --data-dir /var/lib/flotilla --store etcd --etcd-endpoints http://127.0.0.1:2379',
    'flotilla restore fleet.backup --data-dir /var/lib/flotilla --store etcd --cluster-init --advertise-host 10.0.0.1',
    'flotilla restore fleet.backup --data-dir /srv/new --decrypt-with backup.key     a scheduled backup, with your copy of pki/backup.key',
    'flotilla restore latest --repository s3:https://s3.example/backups --decrypt-with backup.key --data-dir /var/lib/flotilla',
  ])
}

function addRebalance(program: Command, io: Io): void {
  withExamples(withKubeconfig(program.command('rebalance')), ['flotilla rebalance --dry-run', 'flotilla rebalance'])
    .description('move replicas, one at a time, to restore spread rules and even out load')
    .option('--dry-run', 'only print the moves')
    .option('--timeout <duration>', 'how long each moved workload may take to become ready; 0 means no limit', '5m')
    .addOption(jsonOutputOption())
    .action((flags) =>
      runClient(io, flags, async (session) => (await import('./rebalance.ts')).rebalance(session, flags)),
    )
}

function addCheckUpgrade(program: Command, io: Io): void {
  program
    .command('__check-upgrade <directory>', { hidden: true })
    .action((directory) =>
      runLocalCommand(io, async (context) => (await import('./check-upgrade.ts')).checkUpgrade(directory, context)),
    )
}
