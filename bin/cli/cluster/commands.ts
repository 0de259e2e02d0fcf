/** Storage commands: backup, restore, the managed etcd cluster and Secret encryption. */
import { type Command, Option } from 'commander'
import { etcdBinaryOption, etcdOptions } from '../../daemons/etcd-flags.ts'
import { parseAdvertiseHost } from '../../daemons/server-flags.ts'
import { runClient, type Session, withExamples, withKubeconfig } from '../client/session.ts'
import { type Io, processIo } from '../terminal/io.ts'
import { withRepositoryOptions } from '../volumes/commands.ts'

export function addStoreCommands(program: Command, io: Io = processIo): void {
  addBackup(program, io)
  addRestore(program, io)
  addCluster(program, io)
  addSecrets(program, io)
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
  command.action(async (file, flags) => {
    const [{ runLocalCommand }, { backup }] = await Promise.all([
      import('../client/session.ts'),
      import('../../daemons/oneshot/backup.ts'),
    ])
    await runLocalCommand(io, (context) => backup(file, flags, context))
  })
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
  command.action(async (file, flags) => {
    const [{ runLocalCommand }, { restore }] = await Promise.all([
      import('../client/session.ts'),
      import('../../daemons/oneshot/restore.ts'),
    ])
    await runLocalCommand(io, (context) => restore(file, flags, context))
  })
  withExamples(command, [
    'flotilla restore fleet.backup --data-dir /var/lib/flotilla',
    'flotilla restore fleet.backup --data-dir /var/lib/flotilla --store etcd --etcd-endpoints http://127.0.0.1:2379',
    'flotilla restore fleet.backup --data-dir /var/lib/flotilla --store etcd --cluster-init --advertise-host 10.0.0.1',
    'flotilla restore fleet.backup --data-dir /srv/new --decrypt-with backup.key     a scheduled backup, with your copy of pki/backup.key',
    'flotilla restore latest --repository s3:https://s3.example/backups --decrypt-with backup.key --data-dir /var/lib/flotilla',
  ])
}

type Verbs = typeof import('./cluster.ts')

function addCluster(program: Command, io: Io): void {
  const cluster = program.command('cluster').description('inspect and maintain the managed etcd cluster')
  const add = (usage: string, description: string) => withKubeconfig(cluster.command(usage).description(description))
  const run = (options: object, work: (verbs: Verbs, session: Session) => Promise<number>) =>
    runClient(io, options, async (session) => work(await import('./cluster.ts'), session))

  add('members', 'list the etcd members and their health')
    .option('-o, --output <format>', 'output format: json')
    .action((options) => run(options, (verbs, session) => verbs.members(session, options)))
  add('status', 'check quorum, fault tolerance and free space; exits with 1 on a problem')
    .option('-o, --output <format>', 'output format: json')
    .action((options) => run(options, (verbs, session) => verbs.clusterStatus(session, options)))
  add('remove', 'remove a member, unless the cluster would lose quorum')
    .argument('<member>', 'member name or ID')
    .action((member, options) => run(options, (verbs, session) => verbs.remove(session, member)))
  add('defrag', 'compact the history and defragment, one member at a time').action((options) =>
    run(options, (verbs, session) => verbs.defrag(session)),
  )
  add('disarm', 'clear the NOSPACE alarm so that etcd accepts writes again').action((options) =>
    run(options, (verbs, session) => verbs.disarm(session)),
  )
  withExamples(cluster, ['flotilla cluster members', 'flotilla cluster status', 'flotilla cluster remove m3-1f2e3d'])
}

function addSecrets(program: Command, io: Io): void {
  const secrets = program.command('secrets').description('manage the encryption of Secrets at rest')
  withKubeconfig(secrets.command('status'))
    .description('show which keys encrypt the Secrets; exits with 1 if any is unencrypted')
    .addOption(new Option('-o, --output <format>', 'output format').choices(['json']))
    .action((options) =>
      runClient(io, options, async (session) => (await import('./secrets.ts')).secretsStatus(session, options)),
    )
  withKubeconfig(secrets.command('rotate'))
    .description('re-encrypt all Secrets with a new key and drop the old key, without downtime')
    .action((options) =>
      runClient(io, options, async (session) => (await import('./secrets.ts')).rotateSecrets(session)),
    )
  withExamples(secrets, [
    'flotilla secrets status',
    'flotilla secrets rotate          periodically, and after a backup or disk was exposed',
  ])
}
