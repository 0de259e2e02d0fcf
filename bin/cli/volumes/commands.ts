/** `flotilla volume`: commands for the data of claims and Units. */
import { type Command, Option } from 'commander'
import { runClient, withExamples, withKubeconfig } from '../client/session.ts'
import { type Io, processIo } from '../terminal/io.ts'
import { addTransferCommands } from './transfer-commands.ts'

export function withRepositoryOptions(command: Command, purpose: string): Command {
  return command
    .option('--repository <url>', `${purpose}: s3:https://HOST/BUCKET, sftp:USER@HOST:/PATH or rest:https://HOST/PATH`)
    .option(
      '--credentials-file <file>',
      'NAME=VALUE lines with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or RESTIC_REST_USERNAME and RESTIC_REST_PASSWORD (default: the environment)',
    )
    .option('--ssh-key <file>', 'for SFTP: a private key without a passphrase')
    .option('--known-hosts <file>', "for SFTP: the server's host key, as ssh-keyscan prints it")
    .option('--cacert <file>', 'for HTTPS: the certificate of a private CA')
}

export function addVolumeCommands(program: Command, io: Io = processIo): void {
  const volume = program
    .command('volume')
    .description('back up, restore and move the data of claims and units')
    .enablePositionalOptions()
  const add = (usage: string, description: string, examples: readonly string[]) =>
    withExamples(withKubeconfig(volume.command(usage).description(description)), examples)
  const backups = () => import('./backups.ts')
  const repository = () => import('./repository.ts')
  const json = () => new Option('-o, --output <format>', 'output format').choices(['json'])

  add('list', 'list volumes with their last backup, or the backups of one volume', [
    'flotilla volume list',
    'flotilla volume list pvc/data-db-0 -n shop',
  ])
    .argument('[volume]', 'pvc/NAME or unit/NAME')
    .option('-n, --namespace <name>', 'namespace of the claims (default: all, unless a claim is named)')
    .addOption(json())
    .action((word, options) =>
      runClient(io, options, async (session) => (await import('./list.ts')).listVolumes(session, word, options)),
    )
  add('backup', 'back up a volume now, and wait for the result', [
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
  const enable = add('enable-backups', 'back up all volumes and the servers to a repository, and print its key', [
    'flotilla volume enable-backups --repository s3:https://s3.example/backups --credentials-file s3.env',
    'flotilla volume enable-backups --repository sftp:backup@nas.example:/fleet --ssh-key id --known-hosts hosts',
    'flotilla volume enable-backups      resume after disable-backups, or print the key again',
  ])
  withRepositoryOptions(enable, 'where to store the backups').action((options) =>
    runClient(io, options, async (session) => (await repository()).enableBackups(session, options)),
  )
  add('disable-backups', 'suspend scheduled backups and retention; restores still work', [
    'flotilla volume disable-backups',
  ]).action((options) => runClient(io, options, async (session) => (await repository()).disableBackups(session)))
  add('restic', "run restic on this host with the repository's credentials", [
    'flotilla volume restic snapshots',
    'flotilla volume restic check --read-data',
  ])
    .argument('<argument...>', 'a restic command and its options')
    .passThroughOptions()
    .action((args, options) => runClient(io, options, async (session) => (await repository()).runRestic(session, args)))
}
