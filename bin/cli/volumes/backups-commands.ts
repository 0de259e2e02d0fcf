/** `flotilla backups`: the repository that stores the scheduled backups of the volumes and the servers. */
import type { Command } from 'commander'
import { runClient, withExamples, withKubeconfig } from '../client/session.ts'
import type { Io } from '../terminal/io.ts'
import { jsonOutputOption } from '../terminal/options.ts'

const load = () => import('./repository.ts')

/** `volumeName` is the name that the command has under `flotilla volume`, where scripts may still call it. */
const COMMANDS = [
  { name: 'enable', volumeName: 'enable-backups', define: defineEnable },
  { name: 'disable', volumeName: 'disable-backups', define: defineDisable },
  { name: 'key', volumeName: 'key', define: defineKey },
  { name: 'rotate-key', volumeName: 'rotate-key', define: defineRotateKey },
  { name: 'restic', volumeName: 'restic', define: defineRestic },
] as const

/** `flotilla backup disable` is valid, and writes a file of that name. Undefined for any other file. */
export function describeSubcommandUsedAsFile(file: string): string | undefined {
  if (!COMMANDS.some(({ name }) => name === file)) return undefined
  return `this writes a backup to the file "${file}"; did you mean "flotilla backups ${file}"?`
}

export function addBackupsCommands(program: Command, volume: Command, io: Io): void {
  const backups = program
    .command('backups')
    .description('configure the scheduled backups of all volumes and the servers')
    .enablePositionalOptions()
  for (const { name, volumeName, define } of COMMANDS) {
    define(withKubeconfig(backups.command(name)), io)
    define(withKubeconfig(volume.command(volumeName, { hidden: true })), io)
  }
  withExamples(backups, [
    'flotilla backups enable --repository s3:https://s3.example/backups --credentials-file s3.env',
    'flotilla volume list         show the last backup of each volume',
    'flotilla volume schedule --backups "0 * * * *"',
  ])
}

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

function defineEnable(command: Command, io: Io): void {
  withRepositoryOptions(command, 'where to store the backups')
    .description('back up all volumes and the servers to a repository, and print its key')
    .option('--no-resume', 'only change the URL or the credentials; a suspended or read-only fleet stays so')
    .option('--no-default-policy', 'do not create the policy that covers all claims and Units')
    .action((options) => runClient(io, options, async (session) => (await load()).enableBackups(session, options)))
  withExamples(command, [
    'flotilla backups enable --repository s3:https://s3.example/backups --credentials-file s3.env',
    'flotilla backups enable --repository sftp:backup@nas.example:/fleet --ssh-key id --known-hosts hosts',
    'flotilla backups enable      resume after "backups disable", or after a restore of the server',
    'flotilla backups enable --repository s3:https://s3.example/copy --credentials-file s3.env --no-resume',
  ])
}

function defineDisable(command: Command, io: Io): void {
  command
    .description('suspend scheduled backups and retention; restores still work')
    .action((options) => runClient(io, options, async (session) => (await load()).disableBackups(session)))
  withExamples(command, ['flotilla backups disable'])
}

function defineKey(command: Command, io: Io): void {
  command
    .description('print the key that restores the backups')
    .addOption(jsonOutputOption())
    .action((options) => runClient(io, options, async (session) => (await load()).showKey(session, options)))
  withExamples(command, ['flotilla backups key > backup.key'])
}

function defineRotateKey(command: Command, io: Io): void {
  command
    .description("replace the backup key and the repository's password, and print the new key")
    .action((options) => runClient(io, options, async (session) => (await load()).rotateKey(session)))
  withExamples(command, ['flotilla backups rotate-key > new-backup.key'])
}

function defineRestic(command: Command, io: Io): void {
  command
    .description("run restic on this host with the repository's credentials")
    .argument('<argument...>', 'a restic command and its options')
    .option('--allow-writes', 'let restic write, although the fleet was restored and is read-only')
    .passThroughOptions()
    .action((args, options) =>
      runClient(io, options, async (session) => (await load()).runRestic(session, args, options)),
    )
  withExamples(command, ['flotilla backups restic snapshots', 'flotilla backups restic check --read-data'])
}
