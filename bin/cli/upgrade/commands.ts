/** `flotilla upgrade`. */
import type { Command } from 'commander'
import { runClient, withExamples, withKubeconfig } from '../client/session.ts'
import type { Io } from '../terminal/io.ts'
import type { UpgradeOptions } from './upgrade.ts'

export function addUpgradeCommands(program: Command, io: Io, takeBackup: UpgradeOptions['takeBackup']): void {
  const command = withKubeconfig(program.command('upgrade'))
    .summary('upgrade Flotilla itself on all Debian hosts')
    .description(
      'Takes a backup, and hands the package to the fleet, which installs it: on the servers one at a time, on one machine, and on the rest. Units and pods keep running. A host that does not become healthy reinstalls its previous version by itself, and the rollout halts. Run the command again to retry. The rollout continues after Ctrl-C, and a host that is off is upgraded when it returns.',
    )
    .argument('[package...]', 'one .deb file for each architecture in the fleet; omit it to follow the last upgrade')
    .option('--cancel', 'upgrade no further host, and wait for those that are installing')
    .option('--dry-run', 'print the plan and the objects that the upgrade affects, but change nothing')
    .option('--backup <file>', 'where to write the backup (default: flotilla-before-VERSION-TIME.backup)')
    .option('--encrypt-with <keyfile>', 'encrypt the backup with this key file (or set FLOTILLA_BACKUP_PASSPHRASE)')
    .option('--soak <duration>', 'how long a host must stay healthy', '15s')
    .option('--health-timeout <duration>', 'how long a host may take to become healthy', '2m')
    .option('--allow-store-migration', 'proceed although the servers could not roll back')
    .action((files, options) =>
      runClient(io, options, async (session) =>
        (await import('./upgrade.ts')).upgrade(session, files, { ...options, takeBackup }),
      ),
    )
  withExamples(command, [
    'flotilla upgrade flotilla_0.6.0_amd64.deb --dry-run',
    'flotilla upgrade flotilla_0.6.0_amd64.deb flotilla_0.6.0_arm64.deb',
    'flotilla upgrade',
    'flotilla upgrade --cancel',
  ])
}
