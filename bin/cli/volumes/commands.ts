/** `flotilla volume`: commands for the data of claims and Units. */
import { type Command, Option } from 'commander'
import { runClient, withExamples, withKubeconfig } from '../client/session.ts'
import { type Io, processIo } from '../terminal/io.ts'
import { addArchiveCommands } from './archive-commands.ts'
import { addCheckCommand } from './check-command.ts'
import { addTransferCommands } from './transfer-commands.ts'

export function withRepositoryOptions(command: Command, purpose: string): Command {
  return command
    .option('--repository <url>', `${purpose}: s3:https://HOST/BUCKET, sftp:USER@HOST:/PATH or rest:https://HOST/PATH`)
    .option(
      '--credentials-file <file>',
      'NAME=VALUE lines with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or RESTIC_REST_USERNAME and RESTIC_REST_PASSWORD (default: the environment); may also set AWS_SESSION_TOKEN, AWS_DEFAULT_REGION, HTTPS_PROXY, HTTP_PROXY and NO_PROXY',
    )
    .option('--ssh-key <file>', 'for SFTP: a private key without a passphrase')
    .option('--known-hosts <file>', "for SFTP: the server's host key, as ssh-keyscan prints it")
    .option('--cacert <file>', 'for HTTPS: the certificate of a private CA')
    .option(
      '--restic-option <name=value>',
      'an extended option of restic, such as s3.bucket-lookup=dns (repeatable)',
      (option: string, earlier: readonly string[] = []) => [...earlier, option],
    )
}

function addCommand(volume: Command, name: string, description: string, examples: readonly string[]): Command {
  return withExamples(withKubeconfig(volume.command(name).description(description)), examples)
}

export function addVolumeCommands(program: Command, io: Io = processIo): void {
  const volume = program
    .command('volume')
    .description('back up, restore, move, import and export the data of claims and units')
    .enablePositionalOptions()
  const backups = () => import('./backups.ts')
  const json = () => new Option('-o, --output <format>', 'output format').choices(['json'])

  addCommand(volume, 'list', 'list volumes with their last backup, or the backups of one volume', [
    'flotilla volume list',
    'flotilla volume list pvc/data-db-0 -n shop',
  ])
    .argument('[volume]', 'pvc/NAME or unit/NAME')
    .option('-n, --namespace <name>', 'namespace of the claims (default: all, unless a claim is named)')
    .addOption(json())
    .action((word, options) =>
      runClient(io, options, async (session) => (await import('./list.ts')).listVolumes(session, word, options)),
    )
  addCommand(volume, 'backup', 'back up a volume now, and wait for the result', [
    'flotilla volume backup pvc/data-db-0 -n shop',
    'flotilla volume backup unit/registry.service',
  ])
    .argument('<volume>', 'pvc/NAME or unit/NAME')
    .option('-n, --namespace <name>', 'namespace of the claim')
    .addOption(json())
    .action((word, options) =>
      runClient(io, options, async (session) => (await backups()).backUp(session, word, options)),
    )
  addTransferCommands(volume, io)
  addArchiveCommands(volume, io)
  addCheckCommand(volume, io)
  addScheduleCommand(volume, io)
  addRepositoryCommands(volume, io)
}

function addRepositoryCommands(volume: Command, io: Io): void {
  const repository = () => import('./repository.ts')
  const enable = addCommand(
    volume,
    'enable-backups',
    'back up all volumes and the servers to a repository, and print its key',
    [
      'flotilla volume enable-backups --repository s3:https://s3.example/backups --credentials-file s3.env',
      'flotilla volume enable-backups --repository sftp:backup@nas.example:/fleet --ssh-key id --known-hosts hosts',
      'flotilla volume enable-backups      resume after disable-backups, or after a restore of the server',
      'flotilla volume enable-backups --repository s3:https://s3.example/copy --credentials-file s3.env --no-resume',
    ],
  )
  withRepositoryOptions(enable, 'where to store the backups')
    .option('--no-resume', 'only change the URL or the credentials; a suspended or read-only fleet stays so')
    .option('--no-default-policy', 'do not create the policy that covers all claims and Units')
    .action((options) =>
      runClient(io, options, async (session) => (await repository()).enableBackups(session, options)),
    )
  addCommand(volume, 'disable-backups', 'suspend scheduled backups and retention; restores still work', [
    'flotilla volume disable-backups',
  ]).action((options) => runClient(io, options, async (session) => (await repository()).disableBackups(session)))
  addCommand(volume, 'key', 'print the key that restores the backups', ['flotilla volume key > backup.key']).action(
    (options) => runClient(io, options, async (session) => (await repository()).showKey(session)),
  )
  addCommand(volume, 'rotate-key', "replace the backup key and the repository's password, and print the new key", [
    'flotilla volume rotate-key > new-backup.key',
  ]).action((options) => runClient(io, options, async (session) => (await repository()).rotateKey(session)))
  addCommand(volume, 'restic', "run restic on this host with the repository's credentials", [
    'flotilla volume restic snapshots',
    'flotilla volume restic check --read-data',
  ])
    .argument('<argument...>', 'a restic command and its options')
    .option('--allow-writes', 'let restic write, although the fleet was restored and is read-only')
    .passThroughOptions()
    .action((args, options) =>
      runClient(io, options, async (session) => (await repository()).runRestic(session, args, options)),
    )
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
